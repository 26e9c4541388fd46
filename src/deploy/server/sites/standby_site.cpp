#include "deploy/server/sites/standby_site.h"

#include <fmt/format.h>

#include <thread>

#include "client/observe.h"
#include "deploy/server/join/join_checks.h"
#include "deploy/server/join/locales.h"
#include "deploy/server/join/temporary_file.h"
#include "deploy/server/setup/sizing.h"
#include "deploy/server/sites/site_offer.h"
#include "wire/password_rotation.h"
#include "wire/site_json.h"

namespace pgdba::deploy {

Result<std::string> StandbySite::request(const NodeFile& node, const wire::JsonValue& site) {
  net::Loop& loop = context_.loop;
  const BootTime deadline = loop.after(40s);
  const auto authority = net::run_blocking(loop, fetch_authority(loop, token_, deadline), deadline);
  if (!authority) return std::unexpected(authority.error());
  const Temporary file(*authority);
  if (!file.good()) return fail(Errc::denied, "could not write to /tmp");
  net::TlsClientOptions options;
  options.ca_file = file.path();
  const auto tls = net::TlsContext::client(options);
  if (!tls) return std::unexpected(tls.error());
  const JoinRequest fields{token_.secret, node.self.name, node.self.address, {}, node.pg_major, installed_locales()};
  wire::JsonValue body = wire::parse_json_value(format_request(fields)).value_or(wire::JsonValue());
  const client::Call call{https(token_.address, kJoinPort) + kSiteOfferPath, "POST",
                          wire::format_json_value(body.set("site", site), JsonStyle::compact)};
  const auto response = Rest(loop, {}, *tls).call(call, deadline - loop.now());
  if (!response) return std::unexpected(response.error());
  if (response->status == 200) return response->body;
  const std::string reason = wire::parse_json_value(response->body).value_or(wire::JsonValue()).text("error");
  return fail(Errc::denied, fmt::format("{} rejected the request: {}", token_.address, reason));
}

Outcome<void> StandbySite::check(const NodeFile& node, const os::Identity& user, const NodeOptions& options) {
  if (os::exists(offer_file(node))) return {};
  auto required = request(node, {}).and_then(parse_requirements);
  if (!required) {
    return std::unexpected(as_failure(
        required.error(), fmt::format("sudo pgdba node token --standby   on {} creates a new token", token_.address)));
  }
  // These concern the members of one etcd.
  required->addresses.clear();
  required->etcd_version.clear();
  return check_requirements(context_, node, user, *required, options.allow_collation_mismatch)
      .and_then([&] { return plan_downsizing(context_.progress, node, *required); })
      .transform([&](std::vector<ProposedSetting> lowered) { lowered_ = std::move(lowered); });
}

Result<wire::JsonValue> StandbySite::fetch_offer(const NodeFile& node) {
  if (os::exists(offer_file(node))) return os::read_file(offer_file(node)).and_then(wire::parse_json_value);
  const auto authority = os::read_file(node.authority_certificate());
  if (!authority) return std::unexpected(authority.error());
  auto offer = request(node, wire::site_address_json({node.cluster, {node.self.address}, *authority}))
                   .and_then(wire::parse_json_value);
  if (!offer) return offer;
  wire::JsonValue config = (*offer)["config"];
  if (!lowered_.empty()) config = patched_config(config, tuning_patch(lowered_));
  offer->set("config", patched_config(config, slot_limit_patch(config, node.state())));
  return os::write_atomic(offer_file(node), wire::format_json_value(*offer)).transform([&] { return *offer; });
}

Result<void> StandbySite::link(NodeFile& node) {
  const auto offer = fetch_offer(node);
  if (!offer) return std::unexpected(offer.error());
  const auto site = wire::site_config_of((*offer)["config"]);
  if (!site || !site->state.standby) return fail(Errc::invalid, offer_file(node) + " does not describe a standby site");
  node.initial_config = (*offer)["config"];
  node.retry_transactions = offer->boolean("retry_transactions");
  node.current_reads = offer->boolean("current_reads");
  auto done = os::make_private_folder(node.in_directory("secrets"));
  for (const auto& [name, password] : wire::passwords_from_json((*offer)["passwords"])) {
    if (done) done = os::write_atomic(node.in_directory("secrets/") + name, password.reveal() + "\n");
  }
  return done;
}

Outcome<void> StandbySite::wait_until_streaming(const NodeFile& node, Duration timeout) {
  const Target target = node_target(node);
  Rest rest(context_.loop, target.credentials, target.tls);
  context_.progress.say("copying the data of the first site; `pgdba status` shows the progress");
  for (;;) {
    bool copying = false;
    auto done =
        wait_until(node, context_.loop.after(timeout), "replication from the first site", [&]() -> Result<void> {
          std::this_thread::sleep_for(200ms);
          const Sight status = client::observe(rest, target, 2s);
          const MemberSight* self = status.find(node.self.name);
          if (self == nullptr || !self->status || !self->status->pgdba)
            return fail(Errc::unavailable, "the agent is not responding");
          const wire::PgdbaStatus& own = *self->status->pgdba;
          copying = !own.job.empty() && own.failure.empty();
          if (copying || (status.leader && self->state == "streaming")) return {};
          return fail(Errc::unavailable, own.failure.empty() ? own.situation : own.failure);
        });
    if (!done) return done;
    if (!copying) break;
  }
  context_.progress.phase("PostgreSQL streams from the first site");
  return {};
}

Outcome<std::string> standby_site_line(Context& context, const NodeFile& node) {
  const auto config = net::run_blocking(context.loop, linkable_config(context.loop, node, ""), context.loop.after(30s));
  if (!config) return give_up(Exit::refused, config.error().text);
  auto line = join_line(context, node, 1, Role::site);
  if (!line) return line;
  context.progress.say("The token provides a copy of all data and the database passwords, including the superuser's.");
  context.progress.say("On the first server of the second site, within an hour:");
  return line;
}

}  // namespace pgdba::deploy
