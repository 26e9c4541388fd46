// PATCH and PUT /config: the operator's text in etcd is changed by compare-and-swap; what it means is for the readers.
#include <fmt/format.h>

#include <algorithm>

#include "agent/rest/api.h"
#include "agent/rest/config_write.h"
#include "base/json_writer.h"
#include "base/text.h"
#include "conf/access_rules.h"
#include "wire/access_settings.h"
#include "wire/config_json.h"
#include "wire/keys.h"
#include "wire/site_json.h"
#include "wire/strict_default.h"

namespace pgdba::agent::rest {

using wire::RestAnswer;

namespace {

constexpr Duration kWriteBudget = 5s;

RestAnswer page(int code, std::string text) { return RestAnswer{code, std::move(text), true}; }

std::string config_write_failure(const Error& error) {
  return (error.code == Errc::timeout ? "etcd did not confirm the change, which may still take effect: " : "the configuration was not written: ") + error.text;
}

std::vector<std::string> config_problems(std::string_view json, const conf::WatchdogSettings& watchdog) {
  using Watchdog = conf::WatchdogSettings;
  std::vector<std::string> problems = wire::check_dynamic_config(json);
  const auto parsed = wire::parse_dynamic_config(json);
  const auto shortest = Watchdog::kMinTimeout + Watchdog::kMinSafetyMargin;
  if (watchdog.mode == Watchdog::Mode::required && parsed && parsed->config.timings.ttl < shortest)
    problems.push_back(fmt::format("ttl must be at least {} s, because watchdog.mode is required", shortest.count()));
  const wire::AccessSettings access = wire::parse_access_settings(json);
  problems.insert(problems.end(), {access.problem, conf::parse_access_rules(access.pg_hba).problem});
  std::erase(problems, "");
  return problems;
}

// Mistakes that this change brings in. What is wrong already stays possible to keep: it may be what is being repaired.
std::vector<std::string> new_problems(std::string_view before, std::string_view after, const conf::WatchdogSettings& watchdog) {
  const std::vector<std::string> old = before.empty() ? std::vector<std::string>{} : config_problems(before, watchdog);
  std::vector<std::string> problems = config_problems(after, watchdog);
  std::erase_if(problems, [&](const std::string& p) { return std::find(old.begin(), old.end(), p) != old.end(); });
  if (std::string problem = wire::site_change_problem(before, after); !problem.empty()) problems.push_back(std::move(problem));
  return problems;
}

}  // namespace

Task<RestAnswer> Api::patch_config(const Call& call, std::string& json_body) {
  auto patch = wire::parse_config_request(call.body);
  if (!patch) co_return patch.error();
  const model::ClusterView* cluster = node_.cluster();
  if (cluster == nullptr || cluster->config_json.empty() || !cluster->config) {
    co_return page(503, "there is no configuration in etcd to change");
  }
  auto patched = wire::patch_config(cluster->config_json, wire::claim_strict_mode(cluster->config_json, *patch));
  if (!patched) co_return page(503, patched.error().text);
  if (auto problems = new_problems(cluster->config_json, patched->json, node_.settings().watchdog); !problems.empty()) {
    co_return page(400, join(problems, "; "));
  }
  if (patched->changed) {
    const auto written = co_await write_config(node_, cluster->config->mod, patched->json, node_.now() + kWriteBudget);
    if (!written) co_return page(503, config_write_failure(written.error()));
    if (!*written) co_return page(409, "the configuration was changed concurrently; read it again");
  }
  json_body = wire::restyle_json(patched->json, JsonStyle::spaced).value_or(patched->json);
  co_return RestAnswer{200, "config changed", false};
}

Task<RestAnswer> Api::put_config(const Call& call, std::string& json_body) {
  auto wanted = wire::parse_config_request(call.body);
  if (!wanted) co_return wanted.error();
  const model::ClusterView* cluster = node_.cluster();
  const std::string before = cluster != nullptr ? cluster->config_json : std::string();
  if (auto problems = new_problems(before, *wanted, node_.settings().watchdog); !problems.empty()) co_return page(400, join(problems, "; "));
  if (before != *wanted) {
    dcs::Txn txn;
    txn.then_ops.push_back(dcs::Op::put(std::string(wire::keys::config), *wanted));
    auto written = co_await node_.write(std::move(txn), node_.now() + kWriteBudget);
    if (!written) co_return page(502, config_write_failure(written.error()));
  }
  json_body = wire::restyle_json(*wanted, JsonStyle::spaced).value_or(*wanted);
  co_return RestAnswer{200, "config replaced", false};
}

}  // namespace pgdba::agent::rest
