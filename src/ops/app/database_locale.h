// The encoding and locale of a new database.
#pragma once

#include <string>
#include <vector>

#include "base/outcome.h"
#include "deploy/admin_session.h"
#include "deploy/connections.h"

namespace pgdba::ops {

// An empty field has the cluster's default.
struct DatabaseLocale {
  std::string encoding{}, collate{}, ctype{};
  std::string provider{};  // icu or builtin; empty: libc
  std::string provider_locale{}, icu_rules{};

  [[nodiscard]] std::string clauses() const;  // of CREATE DATABASE
};

// From the options of `app create`, which can be empty.
DatabaseLocale app_locale(const std::string& locale, const std::string& icu_locale);

// Returns one row with the fields of DatabaseLocale as columns, on every version. `database` is an SQL expression.
std::string database_locale_query(const std::string& database);
DatabaseLocale database_locale_of(const net::Rows& rows);
Result<bool> database_has_locale(deploy::AdminSession& session, const std::string& name, const DatabaseLocale& locale);

// Refuses unless every member has the locale, because a member without it rejects connections to the database.
// `libc_locales` are further locales that the members need.
Outcome<void> check_locale(net::Loop& loop, const std::vector<deploy::ConnectionInfo>& members,
                           const DatabaseLocale& locale, std::vector<std::string> libc_locales = {});

}  // namespace pgdba::ops
