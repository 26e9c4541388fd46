// The checks before an import. They change nothing.
#pragma once

#include <string>
#include <vector>

#include "ops/app/database_locale.h"
#include "ops/import/import_run.h"
#include "ops/import/roles.h"

namespace pgdba::ops::imports {

enum class Severity : uint8_t { warning, refusal };

class Checklist {
 public:
  // An empty `finding` means that the check passed.
  void add(std::string name, Severity severity, std::string finding, std::string fix);
  // Passes if `objects` is empty. Otherwise they follow the finding.
  void add(std::string name, Severity severity, const std::string& finding, const std::vector<std::string>& objects,
           std::string fix);
  template <class T>
  void add(std::string name, const Outcome<T>& outcome) {
    add(std::move(name), Severity::refusal, outcome ? "" : outcome.error().text, outcome ? "" : outcome.error().next);
  }

  // Shows all checks in a dry run, and otherwise those that did not pass. Fails if one refuses.
  [[nodiscard]] Outcome<void> report(const Progress& progress) const;

 private:
  struct Check {
    std::string name;
    Severity severity = Severity::refusal;
    std::string finding, fix;
  };
  std::vector<Check> checks_;
};

// source_checks.cpp
Outcome<void> check_not_a_pooler(ImportRun& run);
Result<void> check_source(ImportRun& run, Checklist& checks);
Result<void> check_pause(ImportRun& run, const std::vector<std::string>& login_roles, Checklist& checks);
Result<std::vector<SavedDefinition>> read_keyless_tables(Database& source);  // with their replica identity

// cluster_checks.cpp
Result<void> check_destination(ImportRun& run, int64_t bytes, Checklist& checks);
Result<void> check_compatibility(ImportRun& run, const DatabaseLocale& locale, Checklist& checks);
Result<void> check_subscriber(ImportRun& run, size_t tables, Checklist& checks);
void check_roles(ImportRun& run, const RolePlan& plan, Checklist& checks);

}  // namespace pgdba::ops::imports
