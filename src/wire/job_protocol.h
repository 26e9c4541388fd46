// The protocol of backup and upgrade jobs: from the command line to an agent, and from the agent to a job's process.
//
// An order is a struct with the job's name in `kJob` and the type of its result in `Reply` (backup_jobs.h,
// upgrade_jobs.h). Its JSON has the struct's fields and "job".
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "wire/backup_plan.h"
#include "wire/json_codec.h"

namespace pgdba::wire {

// The plan is part of the dynamic configuration, in which every field but the repository has a default.
template <>
struct JsonCodec<BackupPlan> {
  static JsonValue write(const BackupPlan& plan) { return json_of(plan); }
  static Result<void> read(const JsonValue& json, BackupPlan& out) {
    return store_decoded(parse_backup_plan(json), out, json, "a backup plan with a repository");
  }
};

}  // namespace pgdba::wire

namespace pgdba::wire::jobs {

struct Nothing {};

template <class Order>
JsonValue encode_order(const Order& order) {
  return encode(order).set("job", Order::kJob);
}

inline std::string name_of_order(const JsonValue& order) {
  return order.text("job");
}

// Errc::denied, because nothing was changed.
inline std::unexpected<Error> unsupported_order(const JsonValue& order) {
  return fail(Errc::denied, "this version of pgdba does not support job '" + name_of_order(order) + "'");
}

template <class Order>
Result<Order> decode_order(const JsonValue& json) {
  auto order = decode<Order>(json);
  if (!order) return fail(Errc::denied, "invalid request for job '" + name_of_order(json) + "': " + order.error().text);
  return order;
}

// Decodes the alternative of the std::variant `Orders` that the JSON names.
template <class Orders, size_t Index = 0>
Result<Orders> decode_any_order(const JsonValue& json) {
  if constexpr (Index == std::variant_size_v<Orders>) {
    return unsupported_order(json);
  } else {
    using Order = std::variant_alternative_t<Index, Orders>;
    if (name_of_order(json) != Order::kJob) return decode_any_order<Orders, Index + 1>(json);
    auto order = decode_order<Order>(json);
    if (!order) return std::unexpected(std::move(order.error()));
    return Orders(std::move(*order));
  }
}

// An agent's response, and the last line of a job's output. A job has ended if it has a result or an error.
struct Report {
  std::optional<std::string> id{};                 // of a job that has just started
  std::optional<std::vector<std::string>> said{};  // all progress messages so far
  std::optional<JsonValue> result{};               // the order's Reply
  std::optional<std::string> error{};
  std::optional<bool> refused{};  // nothing was changed
  std::optional<bool> lost{};     // its process exited without a report

  [[nodiscard]] bool ended() const { return result.has_value() || error.has_value(); }
};
BOOST_DESCRIBE_STRUCT(Report, (), (id, said, result, error, refused, lost))

inline Report report_of(const Error& error) {
  return {.error = error.text, .refused = error.code == Errc::denied};
}

// Any other line of a job's output.
struct ProgressLine {
  std::string say;
};
BOOST_DESCRIBE_STRUCT(ProgressLine, (), (say))

struct Login {
  std::string user;
  Secret password;
  std::map<std::string, std::string> options;
};
BOOST_DESCRIBE_STRUCT(Login, (), (user, password, options))

struct OtherMember {
  std::string name, conn_url;
};
BOOST_DESCRIBE_STRUCT(OtherMember, (), (name, conn_url))

// What the agent tells every job. A caller cannot influence it.
struct Member {
  std::string name;
  bool leads = false;
  std::vector<OtherMember> others;
  std::optional<BackupPlan> plan;
  std::string data_dir, state_dir, run_dir, bin_dir;
  int postgres = 0;  // the major version
  std::string host, socket;
  uint16_t port = 0;
  Login superuser, replication, rewind;
  bool own_archive = false;           // its configuration file sets archive_command
  bool caller_authenticated = false;  // to the REST API

  [[nodiscard]] std::string stanza() const { return plan ? plan->stanza : ""; }
};
BOOST_DESCRIBE_STRUCT(Member, (),
                      (name, leads, others, plan, data_dir, state_dir, run_dir, bin_dir, postgres, host, socket, port,
                       superuser, replication, rewind, own_archive, caller_authenticated))

// The value of kRequestVariable. Both sides are the same program, so it can change between releases.
struct Request {
  JsonValue order;
  Member member;
  std::optional<JsonValue> inputs{};  // UpgradeInputs, for an upgrade job
};
BOOST_DESCRIBE_STRUCT(Request, (), (order, member, inputs))

inline constexpr const char* kRequestVariable = "PGDBA_BACKUP_JOB";

}  // namespace pgdba::wire::jobs
