#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cmath>

#include "base/human.h"
#include "doctor/checks.h"
#include "doctor/tables.h"

namespace pgdba::doctor {

namespace {

// For sh; what needs no quotes stays as it is.
std::string for_shell(std::string_view text) {
  constexpr std::string_view plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-./:=,@%+";
  if (!text.empty() && text.find_first_not_of(plain) == std::string_view::npos) return std::string(text);
  std::string out = "'";
  for (char c : text) out += c == '\'' ? std::string("'\\''") : std::string(1, c);
  return out + "'";
}

// Names of roles and databases may hold anything, also what a terminal obeys.
std::string printable(std::string text) {
  std::ranges::replace_if(text, [](char c) { return static_cast<unsigned char>(c) < ' ' || c == 0x7f; }, ' ');
  return text;
}

std::string shown(const Fact& fact, std::string_view name, std::string_view as) {
  if (as == "bytes") return human_bytes(static_cast<uint64_t>(std::max(0.0, fact.number(name).value_or(0))));
  if (as == "time") return human_seconds(std::abs(fact.number(name).value_or(0)));
  if (as == "number") return fmt::format("{:.0f}", fact.number(name).value_or(0));
  const std::string text = printable(fact.text(name));
  return as == "shell" ? for_shell(text) : text;
}

std::optional<model::Code> code_of(const Check& check, Urgency urgency) {
  if (urgency == Urgency::advice) return std::nullopt;
  return urgency == Urgency::now ? check.code_if_now : check.code_if_soon;
}

Finding finding_of(const Check& check, const Fact& fact, Urgency urgency) {
  const auto code = code_of(check, urgency);
  return {urgency,
          std::string(check.name),
          fact.member,
          fill(check.says, fact),
          fill(check.fix, fact),
          code ? std::string(code->name()) : fact.text("code")};
}

struct Found {
  Finding finding;
  std::string subject;
  bool warning = false;
};

bool repeats(const Found& warning, const Found& other) {
  return warning.warning && !other.warning && !other.subject.empty() && warning.subject == other.subject &&
         (other.finding.member.empty() || other.finding.member == warning.finding.member);
}

}  // namespace

std::string_view to_string(Urgency urgency) {
  static constexpr std::array<std::string_view, 3> kWords = {"now", "soon", "advice"};
  return kWords.at(static_cast<size_t>(urgency));
}

std::string fill(std::string_view sentence, const Fact& fact) {
  std::string out;
  while (!sentence.empty()) {
    const size_t open = sentence.find('{'), close = sentence.find('}', open);
    out += sentence.substr(0, open);
    if (close == std::string_view::npos) break;
    const std::string_view inner = sentence.substr(open + 1, close - open - 1);
    const size_t colon = inner.find(':');
    out += shown(fact, inner.substr(0, colon), colon == std::string_view::npos ? "" : inner.substr(colon + 1));
    sentence.remove_prefix(close + 1);
  }
  return out;
}

std::vector<Check> all_checks() {
  std::vector<Check> out;
  for (auto group :
       {cluster_checks(), settings_checks(), storage_checks(), database_checks(), workload_checks(), machine_checks()})
    out.insert(out.end(), group.begin(), group.end());
  return out;
}

std::vector<Finding> judge(const Facts& facts) {
  std::vector<Found> all;
  for (const Check& check : all_checks()) {
    auto rows = facts.find(check.asks);
    if (rows == facts.end()) continue;
    for (const Fact& fact : rows->second) {
      auto urgency = check.urgent(fact);
      if (!urgency) continue;
      all.push_back({finding_of(check, fact, *urgency), fact.text(check.subject), check.asks == kWarnings});
    }
  }
  std::vector<Finding> out;
  for (const Found& found : all) {
    if (std::ranges::any_of(all, [&](const Found& other) { return repeats(found, other); })) continue;
    Finding finding = found.finding;
    const auto warning = std::ranges::find_if(all, [&](const Found& other) { return repeats(other, found); });
    if (warning != all.end()) finding.code = warning->finding.code;
    if (std::ranges::find(out, finding) == out.end()) out.push_back(std::move(finding));
  }
  std::ranges::stable_sort(out, {}, &Finding::urgency);
  return out;
}

model::Conditions conditions_from(const Facts& facts) {
  model::Conditions out;
  for (const Check& check : all_checks()) {
    const auto rows = facts.find(check.asks);
    if (rows == facts.end()) continue;
    for (const Fact& fact : rows->second) {
      const auto code = code_of(check, check.urgent(fact).value_or(Urgency::advice));
      if (!code) continue;
      // Without the command, which can contain "|", the separator of the performance data in `status --check`.
      model::Condition found = model::make_condition(*code, {fill(check.says, fact)}).about(fact.member);
      if (!std::ranges::contains(out, found)) out.push_back(std::move(found));
    }
  }
  return out;
}

bool something_is_wrong(const std::vector<Finding>& findings) {
  return std::ranges::any_of(findings, [](const Finding& finding) { return finding.urgency != Urgency::advice; });
}

}  // namespace pgdba::doctor
