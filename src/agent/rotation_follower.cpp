#include "agent/rotation_follower.h"

#include <algorithm>

#include "agent/rest/access.h"
#include "agent/rest/api.h"
#include "base/text.h"
#include "net/certificates.h"
#include "net/log.h"
#include "net/password.h"
#include "pg/conninfo.h"

namespace pgdba::agent {

RotationFollower::RotationFollower(net::Loop& loop, rest::Node& node, LocalPg& local, const PasswordSource& source)
    : loop_(loop),
      node_(node),
      local_(local),
      source_(source),
      state_(source.rotation().value_or(wire::PasswordRotation())),
      use_new_(state_.phase == wire::RotationPhase::switched) {}

void RotationFollower::select_passwords(pg::Settings& settings) const {
  for (const auto& [name, password] : {std::pair{"superuser", &settings.superuser.password},
                                       {"replication", &settings.replication.password},
                                       {"rewind", &settings.rewind.password},
                                       {"pooler", &settings.pooler.password}}) {
    if (const auto change = state_.changes.find(name); change != state_.changes.end())
      *password = use_new_ ? change->second.after : change->second.before;
  }
}

Task<void> RotationFollower::run() {
  while (source_.generated()) {
    co_await refresh();
    if (state_.in_progress()) co_await follow_leader();
    co_await loop_.sleep_for(state_.in_progress() ? 250ms : 1000ms);
  }
}

// The state is written after the configuration files, so they are at least as new when it is read first.
Task<void> RotationFollower::refresh() {
  std::function<Result<wire::PasswordRotation>()> read = [source = source_] { return source.rotation(); };
  auto stored = co_await loop_.offload(read);
  if (!stored || stored->step() == loaded_step_) co_return;
  state_ = std::move(*stored);
  use_new_ = state_.phase == wire::RotationPhase::switched;
  if (node_.reload()) loaded_step_ = state_.step();
}

Task<Result<void>> RotationFollower::try_password(bool use_new) {
  const model::ClusterView* cluster = node_.cluster();
  const auto change = state_.changes.find("replication");
  if (cluster == nullptr || !cluster->leader || !cluster->members.contains(cluster->leader->value) ||
      change == state_.changes.end())
    co_return fail(Errc::unavailable, "there is no leader");
  const auto address = pg::parse_conn_url(cluster->members.at(cluster->leader->value).value.conn_url);
  if (!address) co_return std::unexpected(address.error());
  const pg::Settings& settings = local_.settings();
  net::PgTarget target =
      pg::target_for(*address, settings.replication, settings.database, "pgdba_check_" + settings.name);
  target.password = use_new ? change->second.after : change->second.before;
  target.replication = true;
  net::PgConnection db(loop_);
  co_return co_await db.connect(std::move(target), loop_.after(2s));
}

// All roles change in one transaction, so one login decides for all. A replica that streams needs no password.
Task<void> RotationFollower::follow_leader() {
  const auto& answers = local_.reading().answers;
  const bool needs_login = !node_.believes_leader() && (!answers || answers->streaming_from.empty());
  if (!needs_login && use_new_ == (state_.phase == wire::RotationPhase::switched)) co_return;
  const auto selected = co_await try_password(use_new_);
  if (selected || selected.error().code != Errc::denied) co_return;
  const auto other = co_await try_password(!use_new_);
  if (!other) co_return;
  use_new_ = !use_new_;
  (void)node_.reload();  // logs its own failure
}

Task<Result<std::string>> RotationFollower::wanted_verifier(std::string name, std::string role, std::string stored) {
  if (const auto change = state_.changes.find(name); change != state_.changes.end())
    co_return state_.phase == wire::RotationPhase::switched ? change->second.verifier.reveal() : stored;
  if (std::ranges::count(state_.retired, net::sha256_hex(stored)) == 0) co_return stored;
  std::function<Result<std::string>()> encrypt = [source = source_, name, role, stored] {
    const Secret password = source.password(name);
    return password.empty() ? Result<std::string>(stored) : net::scram_verifier(password, role);
  };
  co_return co_await loop_.offload(encrypt);
}

Task<Result<void>> RotationFollower::update_roles(net::PgConnection& db) {
  if (state_.generation == 0) co_return Result<void>();
  const std::string step = state_.step();
  std::vector<std::string> names, changed;
  for (const auto& secret : wire::kManagedSecrets) names.push_back(net::quote_literal(secret.role));
  const std::string query = "SELECT rolname, rolpassword FROM pg_authid WHERE rolname IN (" + join(names, ", ") + ")";
  const auto rows = co_await db.query(query, {}, loop_.after(5s));
  if (!rows) co_return std::unexpected(rows.error());
  std::string statements;
  for (size_t i = 0; i < rows->size(); ++i) {
    const std::string role(rows->text(i, "rolname").value_or(""));
    const std::string stored(rows->text(i, "rolpassword").value_or(""));
    const std::string name(std::ranges::find(wire::kManagedSecrets, role, &wire::ManagedSecret::role)->name);
    const auto wanted = co_await wanted_verifier(name, role, stored);
    if (!wanted) co_return std::unexpected(wanted.error());
    if (*wanted == stored) continue;
    statements += fmt::format("ALTER ROLE {} PASSWORD {};", net::quote_identifier(role), net::quote_literal(*wanted));
    changed.push_back(role);
  }
  if (changed.empty() || step != state_.step() || !node_.believes_leader()) co_return Result<void>();
  // The padding keeps the verifiers out of pg_stat_activity, which shows only the beginning of a query.
  const auto shown = co_await db.query("SELECT setting FROM pg_settings WHERE name = 'track_activity_query_size'", {},
                                       loop_.after(5s));
  if (!shown) co_return std::unexpected(shown.error());
  statements = "SET LOCAL lock_timeout = '2s';" +
               std::string(static_cast<size_t>(shown->integer(0, "setting").value_or(0)), ' ') + statements;
  const auto done = co_await db.query(statements, {}, loop_.after(5s));
  if (!done) co_return std::unexpected(done.error());
  log::info("access", "set the rotated passwords of {}", join(changed, ", "));
  co_return Result<void>();
}

Task<net::Response> RotationFollower::answer(const net::Request& request, const net::PeerAddress& peer) {
  if (auto refusal = rest::refuse(request, peer, node_.settings().restapi, node_.cluster()))
    co_return std::move(*refusal);
  co_return rest::json_response(wire::format_json_value(wire::JsonValue().set("step", loaded_step_)));
}

}  // namespace pgdba::agent
