#include "ops/import/checks.h"

#include <fmt/format.h>

namespace pgdba::ops::imports {

void Checklist::add(std::string name, Severity severity, std::string finding, std::string fix) {
  checks_.push_back({std::move(name), severity, std::move(finding), std::move(fix)});
}

void Checklist::add(std::string name, Severity severity, const std::string& finding,
                    const std::vector<std::string>& objects, std::string fix) {
  add(std::move(name), severity, objects.empty() ? "" : finding + ": " + summarize(objects), std::move(fix));
}

Outcome<void> Checklist::report(const Progress& progress) const {
  std::string table;
  std::optional<Failure> refusal;
  for (const Check& check : checks_) {
    if (check.finding.empty()) {
      table += fmt::format("ok       {}\n", check.name);
      continue;
    }
    const bool refuses = check.severity == Severity::refusal;
    table += fmt::format("{:<9}{}: {}\n         fix: {}\n", refuses ? "refused" : "warning", check.name, check.finding,
                         check.fix);
    if (refusal && refuses && !progress.dry_run()) progress.failure(*refusal);
    if (refuses) refusal = Failure{Exit::refused, check.finding, check.fix};
    if (!refuses && !progress.dry_run()) progress.warn(fmt::format("{}; {}", check.finding, check.fix));
  }
  if (progress.dry_run()) progress.plan(table);
  if (refusal) return std::unexpected(*refusal);
  return {};
}

}  // namespace pgdba::ops::imports
