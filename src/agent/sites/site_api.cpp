#include "agent/sites/site_api.h"

#include <fmt/format.h>

#include <algorithm>

#include "agent/rest/access.h"
#include "agent/rest/api.h"
#include "net/log.h"
#include "os/files.h"
#include "pg/datadir/control.h"
#include "pg/wal/diverged_wal.h"
#include "wire/keys.h"
#include "wire/site_json.h"

namespace pgdba::agent {

namespace {

constexpr int kSiteStepsPerRequest = 4;

wire::JsonValue site_result(const char* result, const std::string& reason = {}, const std::string& hint = {}) {
  return wire::JsonValue().set("result", result).set("reason", reason).set("hint", hint);
}

// Blocking.
wire::JsonValue inspect_or_save_wal(const pg::Layout& layout, const wire::JsonValue& order, const model::WalPath& path,
                                    Lsn fork, uint64_t segment_size) {
  const auto lock = os::FileLock::take(layout.in_run("diverged.lock"), 0s);
  if (!lock) return site_result("wait", "another command is saving the diverged WAL");
  const auto wal = pg::inspect_diverged_wal(layout, path, fork, segment_size);
  if (!wal) return site_result("refused", "could not read the diverged WAL: " + wal.error().text, "pgdba doctor");
  wire::JsonValue out = site_result("diverged"), summary;
  summary.set("from", format_lsn(fork)).set("to", format_lsn(path.back().end));
  summary.set("bytes", lag_bytes(path.back().end, fork)).set("commits", wal->commits);
  if (wal->first_commit && wal->last_commit)
    summary.set("first_commit", format_utc(*wal->first_commit)).set("last_commit", format_utc(*wal->last_commit));
  out.set("diverged", summary.set("missing_segments", wal->missing_segments).set("directory", wal->directory));
  const bool complete = wal->missing_segments == 0 || order.boolean("force");
  if (order.text("save") != wal->directory || order.boolean("dry_run") || !complete) return out;
  if (const auto saved = pg::save_diverged_wal(layout, *wal); !saved) {
    return site_result("refused", "could not save the diverged WAL, so nothing was rewound: " + saved.error().text,
                       "pgdba cluster demote   after correcting that");
  }
  return out.set("result", "saved");
}

}  // namespace

bool SiteApi::takes(const net::Request& request) {
  return request.path() == wire::kSitePath && (request.method == "GET" || request.method == "POST");
}

Task<model::SiteReport> SiteApi::report(bool confirm) {
  bool confirmed = false;
  if (confirm && link_.config()) {
    const BootTime deadline = loop_.after(2s);
    const auto range = co_await store_.range_prefix(prefix_, dcs::Read::linearizable, deadline);
    const auto is_current = [&](std::string_view key, const auto& seen) {
      const auto stored = std::ranges::find(range->kvs, prefix_ + std::string(key), &dcs::KeyValue::key);
      return seen && stored != range->kvs.end() && seen->mod >= stored->mod;
    };
    while (range && !confirmed && node_.cluster() != nullptr && loop_.now() < deadline) {
      confirmed = is_current(wire::keys::config, node_.cluster()->config) &&
                  is_current(wire::keys::term, node_.cluster()->term);
      if (!confirmed) co_await loop_.sleep_for(20ms);
    }
    co_await node_.look_again(loop_.after(300ms));
  }
  co_await link_.load_history();
  model::SiteReport out = link_.own_report();
  out.confirmed = confirmed;
  co_return out;
}

Task<wire::JsonValue> SiteApi::save_wal(wire::JsonValue order, model::WalPath path, Lsn fork) {
  const pg::Layout layout = local_.settings().layout;
  const auto control = co_await pg::read_control(loop_, local_.install(), layout.data_dir, loop_.after(10s));
  if (!control) co_return site_result("wait", control.error().text);
  const std::function<wire::JsonValue()> work = [layout, order, path, fork, size = control->segment_size] {
    return inspect_or_save_wal(layout, order, path, fork, size);
  };
  co_return co_await loop_.offload(work);
}

// Without the link, nothing would keep a superseded site closed or save its WAL.
Task<wire::JsonValue> SiteApi::unlink(bool dry_run) {
  if (!link_.config()->state.primary() || link_.standing() == ha::SiteStanding::superseded)
    co_return site_result("refused", "only the primary site can be unlinked",
                          "pgdba cluster unlink   on the other site");
  if (dry_run) co_return site_result("ready");
  const auto stored = co_await link_.store(wire::unlink_patch(), node_.cluster()->config->mod);
  co_return site_result("wait", stored ? "the link is being removed" : stored.error().text);
}

Task<wire::JsonValue> SiteApi::execute(wire::JsonValue order) {
  using Kind = ha::SiteStep::Kind;
  const std::string action = order.text("action");
  const auto next_step = action == "promote" ? ha::next_promotion_step : ha::next_demotion_step;
  for (int i = 0; i < kSiteStepsPerRequest; ++i) {
    const model::SiteReport own = co_await report(true);
    if (!link_.config()) co_return site_result(action == "unlink" ? "done" : "refused", "there is no other site");
    if (!own.leader || !own.confirmed || !node_.cluster()->config)
      co_return site_result("wait", "etcd has not confirmed the leader of this site");
    if (action == "unlink") co_return co_await unlink(order.boolean("dry_run"));
    model::SiteConfig config = *link_.config();
    const model::Revision revision = node_.cluster()->config->mod;
    if (config.state != own.state || node_.cluster()->config->value.pause != own.paused) continue;
    const ha::OtherSite other = co_await link_.query(true);
    const ha::SiteStep step = next_step(own, other, order.boolean("force"), ha::SiteRules());
    if (step.kind == Kind::done) co_return site_result("done");
    if (step.kind == Kind::wait) co_return site_result("wait", step.reason, step.hint);
    if (step.kind == Kind::refuse) co_return site_result("refused", step.reason, step.hint);
    wire::JsonValue saved;
    if (step.kind == Kind::save) {
      saved = co_await save_wal(order, own.wal, step.fork);
      if (saved.text("result") != "saved") co_return saved;
      log::warning("site", "saved the diverged WAL in {}", saved["diverged"].text("directory"));
    }
    if (order.boolean("dry_run")) co_return site_result("ready");
    config.state = step.state;
    const auto stored = co_await link_.store(wire::site_patch(config), revision);
    if (!stored) co_return site_result("wait", stored.error().text);
    log::info("site", "{} requested: role={} generation={}", action, wire::site_role_name(step.state),
              step.state.generation);
    if (step.kind == Kind::save) co_return saved;
    if (step.state.primary()) co_return site_result("promoting", "the standby leader is being promoted");
  }
  co_return site_result("wait", "the configuration is changing");
}

Task<net::Response> SiteApi::answer(const net::Request& request, const net::PeerAddress& peer) {
  if (request.method == "GET") {
    const model::SiteReport own = co_await report(request.query() == "confirm");
    co_return rest::json_response(wire::format_site_report(own));
  }
  if (auto refusal = rest::refuse(request, peer, node_.settings().restapi, node_.cluster()))
    co_return std::move(*refusal);
  const wire::JsonValue order = wire::parse_json_value(request.body).value_or(wire::JsonValue());
  const std::string action = order.text("action");
  if (action != "promote" && action != "demote" && action != "unlink")
    co_return rest::json_response(R"({"message": "action must be promote, demote or unlink"})", 400);
  wire::JsonValue out = co_await execute(order);
  co_return rest::json_response(wire::format_json_value(out.set("site", link_.status()), JsonStyle::compact));
}

}  // namespace pgdba::agent
