// The raw contents of `pgdba report`. None of it may be written before a Redactor has processed it.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "doctor/redact.h"
#include "ops/diagnosis/examine.h"
#include "ops/operations.h"
#include "ops/types.h"

namespace pgdba::ops {

struct Part {
  enum class Kind { text, log, json };
  std::string path;  // in the archive
  std::string text;
  Kind kind = Kind::text;
};

struct WrittenReport {
  std::string path;
  size_t files = 0, bytes = 0;
};
// Supplies the output of `status` and `doctor`.
using RenderViews = std::function<std::vector<Part>(const Deployment&, const Examination&)>;
Outcome<WrittenReport> write_report(Context& context, const ReportOptions& options, const RenderViews& render);

// The caller acts as the cluster's user.
void add_states(Context& context, Rest& rest, const Examination& seen,
                std::vector<Part>& parts);                               // the members' status
void add_files(const Deployment& deployment, std::vector<Part>& parts);  // configuration and logs on this machine

// Collects PGPASSWORD and similar variables. Call it before the first connection, which unsets them.
void learn_environment(doctor::Redactor& redactor);
// Every other password that this user could read anyway: where they are kept, and where they stand in settings.
void learn_secrets(const Target& target, const Examination& seen, const std::vector<Part>& parts,
                   doctor::Redactor& redactor);

// Sanitizes a name from the cluster, which is untrusted.
std::string as_file_name(std::string text);
std::string redacted(const doctor::Redactor& redactor, const Part& part);

}  // namespace pgdba::ops
