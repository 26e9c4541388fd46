// `pgdba app`: a database, its owner and an optional read-only role.
//
// Invariant: passwords are not stored, and reach PostgreSQL only as SCRAM verifiers. `create` never changes a password
// that it has returned.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "ops/app/app_catalog.h"
#include "ops/types.h"

namespace pgdba::ops {

struct AppOptions {
  deploy::TargetOptions target;
  std::string name;
  bool read_only = false;  // create: also the read-only role; url, rotate: that role instead of the owner
  std::string locale, icu_locale, password_file;  // create
  Secret password, reader_password;               // create, for new roles; empty: generate one
  bool createdb = false, route_reads = false;
  double timeout_s = 30;
};

struct AppLogin {
  std::string role;
  bool read_only = false;
  std::string url, jdbc_url, replica_url;  // without a pooler, there is no replica URL
  Secret password;                         // empty: unchanged
};

struct AppAccess {
  std::vector<AppLogin> logins;  // empty in a dry run
  std::string ca_file;
  std::optional<Failure> unverified;  // the passwords are set, but a login failed
  bool changed = false;
};

struct AppSummary {
  std::string name, read_only_role, state;
};

Outcome<AppAccess> app_create(Context& context, const AppOptions& options);
Outcome<AppAccess> app_rotate(Context& context, const AppOptions& options);
Outcome<AppAccess> app_url(Context& context, const AppOptions& options);
Outcome<std::vector<AppSummary>> app_list(Context& context, const AppOptions& options);

}  // namespace pgdba::ops
