// The checks, and the judgement: facts in, findings out, the most urgent first. No I/O.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "doctor/facts.h"
#include "model/condition.h"

namespace pgdba::doctor {

enum class Urgency {
  now,     // does not work, or data is at risk
  soon,    // will fail unless the operator acts
  advice,  // would be better otherwise; no reason to call the cluster ill
};
std::string_view to_string(Urgency urgency);

enum class From {
  known,    // `asks` is a table of tables.h
  members,  // `asks` is a query for each member's PostgreSQL
  primary,  // for the primary's alone
};

// `says` and `fix` refer to columns of the row: {slot_name}, {held:bytes}, {age:time}, {datname:shell} (quoted for a
// shell), {member}.
struct Check {
  std::string_view name;
  From from = From::known;
  std::string_view asks;
  std::optional<Urgency> (*urgent)(const Fact&) = nullptr;  // nullopt: all is well
  std::string_view says;
  std::string_view fix;
  std::string_view subject = {};  // the column that names the object; a member's warning about it is a duplicate
  // The condition that `pgdba status` shows for a finding of that urgency. Only for a check that needs no query.
  std::optional<model::Code> code_if_now = {}, code_if_soon = {};
};

struct Finding {
  Urgency urgency = Urgency::advice;
  std::string check;
  std::string member;  // empty: the cluster
  std::string text;
  std::string command;  // to type next
  std::string code{};   // of the corresponding condition; empty: there is none
  bool operator==(const Finding&) const = default;
};

std::span<const Check> cluster_checks();
std::span<const Check> settings_checks();
std::span<const Check> storage_checks();
std::span<const Check> database_checks();
std::span<const Check> workload_checks();
std::span<const Check> machine_checks();
std::vector<Check> all_checks();  // in the order in which findings of equal urgency are reported

std::vector<Finding> judge(const Facts& facts);

model::Conditions conditions_from(const Facts& facts);  // the findings of the checks that have a code

bool something_is_wrong(const std::vector<Finding>& findings);  // advice alone is not

std::string fill(std::string_view sentence, const Fact& fact);

}  // namespace pgdba::doctor
