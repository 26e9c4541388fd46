#include "ops/recover_plan.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <tuple>

#include "base/text.h"

namespace pgdba::ops {

namespace {

bool of_different_databases(const Holder& a, const Holder& b) {
  return !a.system_id.empty() && !b.system_id.empty() && a.system_id != b.system_id;
}

// By the term in which its timeline began, where that is known to all with this database; Patroni's members know none.
bool newer(const std::vector<Holder>& holders, const Holder& a, const Holder& b) {
  const bool terms =
      std::ranges::all_of(holders, [&](const Holder& h) { return !h.lsn || h.term || of_different_databases(h, a); });
  auto rank = [&](const Holder& h) {
    return std::tuple(terms ? h.term.value_or(0) : h.timeline.value_or(0), h.lsn->bytes, h.may_lead);
  };
  return rank(a) > rank(b);
}

// The ready member with the newest data for each database.
std::map<std::string, const Holder*> newest_of_each(const std::vector<Holder>& holders) {
  std::map<std::string, const Holder*> out;
  for (const Holder& h : holders) {
    if (!h.ready()) continue;
    const Holder*& best = out[h.system_id];
    if (best == nullptr || newer(holders, h, *best)) best = &h;
  }
  return out;
}

std::unexpected<Failure> refuse_to_guess(const std::vector<Holder>& holders, const std::string& flag) {
  std::map<std::string, std::vector<std::string>> owners;
  for (const Holder& h : holders) {
    if (!h.system_id.empty()) owners[h.system_id].push_back(h.name);
  }
  std::vector<std::string> databases, commands;
  for (const auto& [id, names] : owners) databases.push_back(fmt::format("{} (system ID {})", join(names, ", "), id));
  for (const auto& [id, best] : newest_of_each(holders)) {
    commands.push_back(fmt::format("pgdba cluster recover{} --leader {}", flag, best->name));
  }
  return give_up(Exit::refused, "the members have data from different database systems: " + join(databases, "; "),
                 commands.empty() ? "start the members that have data" : join(commands, "   or   "));
}

std::vector<std::string> ready_conflicts(const std::vector<Holder>& holders, const Holder& candidate) {
  std::vector<std::string> names;
  for (const Holder& h : holders) {
    if (h.ready() && candidate.conflicts.contains(h.name)) names.push_back(h.name);
  }
  return names;
}

// The rule itself is in ha/etcd/disk_recovery.h; this is as much of it as the answer tells.
bool leads_by_itself(const std::vector<Holder>& holders) {
  const bool dated = std::ranges::all_of(holders, [&](const Holder& h) {
    return h.recorded && std::ranges::any_of(
                             holders, [&](const Holder& other) { return other.term && other.timeline == h.timeline; });
  });
  if (!dated || !one_database(holders)) return false;
  const auto newest = newest_of_each(holders);
  return !newest.empty() && newest.begin()->second->may_lead && newest.begin()->second->conflicts.empty();
}

}  // namespace

bool one_database(const std::vector<Holder>& holders) {
  return std::ranges::none_of(holders, [&](const Holder& a) {
    return std::ranges::any_of(holders, [&](const Holder& b) { return of_different_databases(a, b); });
  });
}

std::vector<Holder> read_holders(const wire::JsonValue& recovery) {
  std::vector<Holder> out;
  const auto* members = recovery["members"].as_list();
  if (members == nullptr) return out;
  for (const wire::JsonValue& each : *members) {
    Holder holder;
    holder.name = each.text("name");
    holder.told = !each["system_id"].is_null();
    holder.system_id = each.text("system_id");
    if (holder.system_id == "0") holder.system_id.clear();  // its pg_control cannot be read
    holder.recorded = each.boolean("recorded", true);
    holder.running = each.boolean("running");
    holder.may_lead = each.boolean("may_lead", true);
    holder.term = each["term"].as_integer();
    holder.timeline = each["timeline"].as_integer();
    if (auto lsn = parse_lsn(each.text("lsn"))) holder.lsn = *lsn;
    if (const auto* conflicts = each["conflicts"].as_list()) {
      for (const wire::JsonValue& name : *conflicts) {
        if (const auto* text = name.as_text()) holder.conflicts.insert(*text);
      }
    }
    out.push_back(std::move(holder));
  }
  return out;
}

Outcome<const Holder*> choose_leader(const std::vector<Holder>& holders, const std::string& wanted,
                                     const std::string& flag) {
  std::vector<std::string> names;
  for (const Holder& h : holders) {
    if (!h.ready()) continue;
    names.push_back(h.name);
    if (h.name == wanted) return &h;
  }
  if (!wanted.empty()) {
    return give_up(names.empty() ? Exit::refused : Exit::usage, fmt::format("{} is not running or has no data", wanted),
                   names.empty() ? "start the members that have data" : "one of: " + join(names, ", "));
  }
  if (!one_database(holders)) return refuse_to_guess(holders, flag);
  const Holder* best = nullptr;
  for (const Holder& h : holders) {
    if (h.ready() && (best == nullptr || newer(holders, h, *best))) best = &h;
  }
  if (best == nullptr) return give_up(Exit::refused, "no running member has data", "start the members that have data");
  const std::vector<std::string> others = ready_conflicts(holders, *best);
  if (others.empty()) return best;
  return give_up(Exit::refused,
                 fmt::format("the history of {} conflicts with that of {}: either may have writes that the other lacks",
                             best->name, join(others, ", ")),
                 fmt::format("compare their data, then run: pgdba cluster recover{} --leader MEMBER", flag));
}

std::string possible_cost(const std::vector<Holder>& holders, const Holder& leader) {
  std::vector<std::string> silent, ahead, foreign;
  for (const Holder& h : holders) {
    if (of_different_databases(h, leader)) {
      foreign.push_back(h.name);
    } else if (!h.lsn || leader.conflicts.contains(h.name)) {
      silent.push_back(h.name);
    } else if (*h.lsn != *leader.lsn && newer(holders, h, leader)) {
      ahead.push_back(h.name);
    }
  }
  auto has = [](const std::vector<std::string>& names) {
    return join(names, " and ") + (names.size() == 1 ? " has" : " have");
  };
  std::string text;
  if (!ahead.empty()) text += fmt::format(" {} newer data, which will be lost.", has(ahead));
  if (!silent.empty()) text += fmt::format(" Writes stored only on {} will be lost.", join(silent, " or "));
  if (!foreign.empty())
    text += fmt::format(" {} data from a different database system and cannot follow the leader.", has(foreign));
  return text;
}

std::string why_none_leads(const wire::JsonValue& recovery, const std::string& flag) {
  if (recovery["members"].is_null() || !recovery["leader"].is_null()) return {};
  const std::string look = fmt::format("pgdba cluster recover{} --dry-run", flag);
  if (recovery.boolean("cluster_known", true)) {
    // This may also be an election in progress, which takes seconds.
    return fmt::format(
        "if no leader is elected soon, automatic election is impossible: {} shows each member's WAL position", look);
  }
  const std::vector<Holder> holders = read_holders(recovery);
  if (std::ranges::none_of(holders, &Holder::told)) {  // a new cluster is being created
    const bool standby = recovery.boolean("standby_cluster", false);
    return standby ? "no member has been cloned from the source in standby_cluster yet" : "";
  }
  std::vector<std::string> missing;
  for (const Holder& h : holders) {
    if (!h.ready()) missing.push_back(fmt::format("{} ({})", h.name, h.running ? "without data" : "not running"));
  }
  if (missing.empty() && leads_by_itself(holders)) return {};
  if (missing.empty() || missing.size() == holders.size()) {
    return fmt::format(
        "etcd has lost its data, and automatic election is impossible: {} shows each member's WAL position", look);
  }
  return fmt::format(
      "etcd has lost its data, and the latest WAL position is unknown without {}: start the missing members, "
      "or run pgdba cluster recover{}",
      join(missing, ", "), flag);
}

}  // namespace pgdba::ops
