#include "agent/action_check_api.h"

#include <fmt/format.h>

#include "agent/rest/access.h"
#include "agent/rest/api.h"
#include "wire/condition_json.h"

namespace pgdba::agent {

namespace {

constexpr Duration kTableLookup = 3s;
constexpr Duration kForwardedCheck = kTableLookup + 2s;
constexpr const char* kForwardedHeader = "Pgdba-Forwarded";

std::optional<wire::Action> parse_action(const std::string& body) {
  const auto json = wire::parse_json_value(body);
  const auto kind = json ? wire::parse_action_kind(json->text("action")) : std::nullopt;
  if (!kind) return std::nullopt;
  wire::Action action{*kind};
  if (const std::string member = json->text("member"); !member.empty()) action.members = {member};
  using enum wire::Action::Kind;
  if (action.members.empty() && (kind == failover || kind == restart || kind == reinitialize)) return std::nullopt;
  return action;
}

std::vector<std::string> setting_errors(const wire::Sight& status, const wire::Action& action) {
  std::vector<std::string> out;
  for (const std::string& name : action.members) {
    const wire::MemberSight* member = status.find(name);
    if (member == nullptr || !member->status || !member->status->pgdba) continue;
    if (const auto& bad = member->status->pgdba->bad_setting) out.push_back(fmt::format("{}: {}", name, bad->text));
  }
  return out;
}

}  // namespace

Task<ActionCheckApi::Names> ActionCheckApi::query_names(net::PgTarget target, std::string query, BootTime deadline) {
  net::PgConnection db(loop_);
  if (auto connected = co_await db.connect(std::move(target), deadline); !connected)
    co_return std::unexpected(connected.error());
  const auto rows = co_await db.query(std::move(query), {}, deadline);
  if (!rows) co_return std::unexpected(rows.error());
  std::vector<std::string> names;
  for (size_t row = 0; row < rows->size(); ++row) names.emplace_back(rows->text(row, size_t{0}).value_or(""));
  co_return names;
}

Task<ActionCheckApi::Names> ActionCheckApi::find_unlogged_tables() {
  const BootTime deadline = loop_.after(kTableLookup);
  net::PgTarget target = postgres_();
  Names databases = co_await query_names(target, std::string(wire::kDatabasesQuery), deadline);
  if (!databases) co_return databases;
  std::vector<std::string> tables;
  for (const std::string& database : *databases) {
    target.dbname = database;
    Names found = co_await query_names(target, std::string(wire::kUnloggedTablesQuery), deadline);
    if (!found && tables.empty()) co_return found;
    if (!found || tables.size() > wire::kUnloggedTablesShown) break;
    for (const std::string& table : *found) tables.push_back(fmt::format("{}.{}", database, table));
  }
  co_return tables;
}

Task<std::optional<net::Response>> ActionCheckApi::forward(const net::Request& request, std::string api_url) {
  if (net::find_header(request.headers, kForwardedHeader)) co_return std::nullopt;
  net::Request passed;
  passed.method = request.method;
  passed.target = request.target;
  passed.body = request.body;
  passed.headers = {{"Content-Type", "application/json"}, {kForwardedHeader, "1"}};
  if (const auto login = net::find_header(request.headers, "Authorization"))
    passed.headers.emplace_back("Authorization", *login);
  auto response = co_await node_.pass_on(std::move(api_url), std::move(passed), loop_.after(kForwardedCheck));
  if (!response || response->status != 200) co_return std::nullopt;
  co_return rest::json_response(std::move(response->body));
}

Task<net::Response> ActionCheckApi::answer(const net::Request& request, const net::PeerAddress& peer) {
  if (auto refusal = rest::refuse(request, peer, node_.settings().restapi, node_.cluster()))
    co_return std::move(*refusal);
  auto action = parse_action(request.body);
  if (!action) {
    co_return rest::render({400,
                            "expected a JSON object with an action (switchover, failover, restart, reinitialize, pause "
                            "or resume), and a member for failover, restart and reinitialize"},
                           true);
  }
  const wire::Sight status = co_await health_.poll();
  action->setting_errors = setting_errors(status, *action);
  action->etcd_is_reachable = !status.outdated;
  if (wire::empties_unlogged_tables(status, *action)) {
    // Only the leader's agent can query the leader's PostgreSQL as a superuser.
    if (status.leader == node_.settings().name) {
      action->unlogged_tables = co_await find_unlogged_tables();
    } else if (auto response = co_await forward(request, status.leader_sight()->endpoint)) {
      co_return std::move(*response);
    } else {
      action->unlogged_tables = Names(fail(Errc::unavailable, "the leader did not run the check"));
    }
  }
  const wire::ActionVerdict verdict = wire::check_action(status, *action);
  wire::JsonValue out;
  out.set("refusals", wire::conditions_json(verdict.refusals)).set("warnings", wire::conditions_json(verdict.warnings));
  co_return rest::json_response(wire::format_json_value(out, JsonStyle::compact));
}

}  // namespace pgdba::agent
