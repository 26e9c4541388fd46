// `pgdba backup enable|disable`: a place in a repository, its keys on every member, and archiving by the dynamic
// configuration.
//
// Every member checks before anything is changed. Each step may be repeated, and `enable` again changes schedule,
// retention or keys.
#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "deploy/common/secrets.h"
#include "net/certificates.h"
#include "ops/backup/backup_parts.h"
#include "ops/backup/backup_place.h"
#include "ops/standby_cluster.h"

namespace pgdba::ops {

namespace {

// Archives nothing and is glad about it: archive_mode can only be switched off by a restart.
constexpr const char* kNoArchive = "true";

// Fields of a plan that is stored disabled before its stanza is created, so that a repeated command finds both.
constexpr std::string_view kUnfinished = "unfinished", kGeneratedKey = "generated_key";

struct Setup {
  backup::Repository repository;
  bool takes_over = false;  // a stanza that pgdba did not create
  bool new_key = false;
  bool given_key = false;   // from the environment, for a new stanza, so that nothing verifies it
  bool restarts = false;    // archive_mode is new
  bool new_stanza = false;  // no WAL has been archived to it yet
};

bool is_unfinished(const BackupSite& site) {
  return site.plan && !site.plan->enabled && site.config[wire::kBackupKey].boolean(kUnfinished);
}

// `interrupted`: what an interrupted command has stored, or null. Its key may have been shown, so it is used again.
Outcome<void> make_keys(const BackupOptions& options, const backup::Repository* interrupted, bool was_generated,
                        Setup& setup) {
  backup::Keys& keys = setup.repository.keys;
  wire::BackupPlan& plan = setup.repository.plan;
  const bool resumes = interrupted != nullptr && plan.stanza == interrupted->plan.stanza;
  const bool is_new = plan.stanza.empty() || resumes;
  const Secret earlier = interrupted != nullptr && was_generated ? interrupted->keys.cipher : Secret();
  if (!is_new && keys.cipher.reveal() == earlier.reveal()) keys.cipher = {};  // it is not the key of an adopted stanza
  if (!is_new && options.encrypt && *options.encrypt == keys.cipher.empty())
    return give_up(Exit::refused, "cannot enable or disable encryption for existing backups",
                   "another --repo, after pgdba backup disable");
  if (options.encrypt == false) keys.cipher = {};
  if (is_new && keys.cipher.empty() && options.encrypt.value_or(!resumes && plan.in_s3())) {
    auto cipher = earlier.empty() ? deploy::generate_secret() : earlier;
    if (!cipher) return std::unexpected(as_failure(cipher.error()));
    keys.cipher = std::move(*cipher);
    setup.new_key = true;
  }
  const bool same_key = resumes && keys.cipher.reveal() == interrupted->keys.cipher.reveal();
  setup.new_key = setup.new_key || (same_key && was_generated);
  setup.given_key = is_new && !same_key && !setup.new_key && !keys.cipher.empty();
  if (resumes && !same_key) plan.stanza.clear();  // a stanza has the key with which it was created
  setup.new_stanza = is_new;
  auto authority = net::make_authority("backups");
  if (!authority) return std::unexpected(as_failure(authority.error()));
  keys.authority_key = authority->key;
  keys.authority = authority->certificate;
  return {};
}

Outcome<Setup> plan_setup(Context& context, const BackupOptions& options, const BackupSite& site) {
  std::optional<backup::Repository> known;
  if (site.plan) {
    auto own = site.repository();
    if (!own && is_unfinished(site)) return std::unexpected(own.error());
    if (!own) context.progress.warn("could not read the current keys: " + own.error().text);
    known = own.value_or(backup::Repository{*site.plan, {}, {}});
  }
  auto named = name_repository(context.progress, options.place, site.action->deployment.get(), known);
  if (!named) return std::unexpected(named.error());
  if (auto detected = site.detect_uri_style(*named); !detected) return std::unexpected(detected.error());
  Setup out{std::move(*named), !options.place.stanza.empty()};
  const bool was_generated = site.config[wire::kBackupKey].boolean(kGeneratedKey);
  if (auto made = make_keys(options, is_unfinished(site) ? &*known : nullptr, was_generated, out); !made)
    return std::unexpected(made.error());
  wire::BackupPlan& plan = out.repository.plan;
  if (auto read = read_schedule(options, context.loop.wall_now(), plan); !read) return std::unexpected(read.error());
  const bool closed = site.stanza_is_closed() && !out.takes_over && plan.stanza == site.plan->stanza;
  if (plan.stanza.empty() || closed) plan.stanza = backup::new_stanza(site.name());
  out.new_stanza = out.new_stanza || closed;
  plan.enabled = true;
  plan.keys = backup::random_word();
  plan.since = context.loop.wall_now();
  plan.clone = options.clone.value_or(plan.clone);
  if (options.most_waiting > 0) plan.most_waiting = options.most_waiting;
  const wire::JsonValue& mode = site.config["postgresql"]["parameters"]["archive_mode"];
  // An `enable` that was killed has left restarts to do.
  const auto waits = [](const MemberSight& member) {
    return member.status && member.status->pending_restart_reason.contains("archive_mode");
  };
  const bool enforced = site.plan && site.plan->enabled;
  out.restarts = (!enforced && mode != "on" && mode != "always" && mode != true) ||
                 std::ranges::any_of(site.action->before.members, waits);
  return out;
}

Outcome<void> check_setup(const BackupSite& site, const Setup& setup) {
  const wire::BackupPlan& plan = setup.repository.plan;
  const ClusterAction& action = *site.action;
  if (!action.before.leader_answers)
    return give_up(Exit::refused, "the cluster has no leader", action.status_command());
  for (const MemberSight& member : action.before.members) {
    if (!member.status)
      return give_up(Exit::refused,
                     member.name + " is unreachable, and every member must test access to the repository",
                     action.status_command());
  }
  if (auto usable = plan.in_s3() ? Outcome<void>() : action.deployment->check_repository(plan.repo); !usable)
    return usable;
  const std::string purged = action.deployment->backup_environment().purged_dir;
  if (!purged.empty() && (plan.repo + "/").starts_with(purged + "/"))
    return give_up(Exit::refused, plan.repo + " is inside the cluster directory, which `down --purge` deletes",
                   "another --repo DIR");
  if (site.plan && site.plan->enabled && (site.plan->repo != plan.repo || site.plan->stanza != plan.stanza))
    return give_up(Exit::refused, fmt::format("backups of {} are already stored in {}", site.name(), site.plan->repo),
                   "pgdba backup disable" + site.flag());
  // While backups are enabled, other archive settings have no effect.
  if (site.plan && site.plan->enabled) return site.run_on_all(order_for<jobs::Examine>(setup.repository));
  if (const std::string library = site.config["postgresql"]["parameters"].text("archive_library"); !library.empty())
    return give_up(Exit::refused, fmt::format("{} already archives with archive_library = {}", site.name(), library),
                   fmt::format("pgdba cluster config set{} postgresql.parameters.archive_library=null", site.flag()));
  const std::string command = site.config["postgresql"]["parameters"].text("archive_command", kNoArchive);
  const bool by_hand = command.find("pgbackrest") != std::string::npos;
  if (!command.empty() && command != kNoArchive && !backup::is_our_command(command) && !(by_hand && setup.takes_over)) {
    return give_up(Exit::refused, fmt::format("{} already archives with archive_command = {}", site.name(), command),
                   by_hand ? "the same command with --stanza NAME adopts that repository"
                           : fmt::format("pgdba cluster config set{} postgresql.parameters.archive_command=null   "
                                         "stops the existing archiving",
                                         site.flag()));
  }
  return site.run_on_all(order_for<jobs::Examine>(setup.repository));
}

// Retention must not delete existing backups unless the operator requests it.
Outcome<void> keep_what_is_there(const BackupSite& site, backup::Repository& repository) {
  auto catalog = site.run(site.any_member(), order_for<jobs::ListBackups>(repository)).transform(backup::catalog_of);
  if (!catalog) return give_up(Exit::refused, catalog.error().text, "pgdba backup list --repo " + repository.plan.repo);
  repository.plan.keep = std::max<int64_t>(
      repository.plan.keep, std::ranges::count(catalog->stanza.backups, "full", &backup::Backup::type) + 1);
  return {};
}

// If the members had separate directories, each leader would hold only a part of the archive.
Outcome<void> check_shared_directory(const BackupSite& site, const std::string& directory) {
  if (auto made = site.action->deployment->create_repository(directory); !made) return made;
  using Step = jobs::Mark::Step;
  const auto mark = [&, word = backup::random_word()](Step step) { return jobs::Mark{directory, word, step}; };
  if (auto put = site.run(site.any_member(), mark(Step::put)); !put) return std::unexpected(put.error());
  auto seen = site.run_on_all(mark(Step::find));
  (void)site.run(site.any_member(), mark(Step::remove));
  return seen;
}

void report_key(const Progress& progress, const Setup& setup) {
  const Secret& key = setup.repository.keys.cipher;
  if (setup.new_key) {
    progress.say(fmt::format(
        "The new backups (stanza {}) are encrypted with a new key. The key is shown only once. Store it outside these "
        "hosts: if they are lost, nothing can be restored without it:\n\n  PGDBA_BACKUP_KEY={}\n",
        setup.repository.plan.stanza, key.reveal()));
  } else if (setup.given_key) {
    progress.say("The new backups are encrypted with the key that you provided.");
  } else if (!key.empty()) {
    progress.say(
        "The backups are encrypted with the existing key. If you have no copy, save repo1-cipher-pass from "
        "DATA_DIRECTORY.pgdba/backup/pgbackrest.conf on a member.");
  }
}

// The cluster may replace a lost one whose backups have not been restored yet.
void warn_of_earlier_backups(const Progress& progress, const BackupSite& site, const Setup& setup) {
  const backup::Repository& repository = setup.repository;
  const auto catalog =
      site.run(site.any_member(), order_for<jobs::ListBackups>(repository)).transform(backup::catalog_of);
  if (!catalog) return progress.warn("could not check for earlier backups: " + catalog.error().text);
  if (catalog->earlier.empty()) return;
  progress.warn(
      fmt::format("{} already has backups of a cluster named {}: {}. Restoring them requires --stanza, and their own "
                  "key if they are encrypted, so keep that key",
                  repository.plan.repo, site.name(), join(catalog->earlier, ", ")));
  const auto opens = [&](const std::string& stanza) {
    backup::Repository earlier = repository;
    earlier.plan.stanza = stanza;
    return site.run(site.any_member(), order_for<jobs::ListBackups>(earlier)).has_value();
  };
  if (setup.given_key && std::ranges::none_of(catalog->earlier, opens))
    progress.warn(
        "PGDBA_BACKUP_KEY opens none of the earlier backups. If you meant to reuse their key, it was mistyped. The new "
        "backups need this exact value, so store it as well");
}

Outcome<void> archive_remaining_wal(Progress& progress, const BackupSite& site, bool force) {
  if (site.action->before.standby_cluster()) return {};
  progress.phase("archiving the newest WAL");
  const auto archived = site.run_on_leader(jobs::Flush());
  if (archived) return {};
  const std::string problem = "the newest writes may not be archived: " + archived.error().text;
  if (!force)
    return give_up(
        Exit::refused, problem + "; backups are still enabled",
        fmt::format("pgdba status{0}   or, to leave those writes out: pgdba backup disable{0} --force", site.flag()));
  progress.warn(problem);
  return {};
}

std::string repository_options(const wire::BackupPlan& plan) {
  std::string out = "--repo " + plan.repo;
  if (plan.in_s3()) out += " --region " + plan.region;
  if (plan.instance_role) out += " --credentials instance-role";
  return plan.endpoint.empty() ? out : out + " --endpoint " + plan.endpoint;
}

wire::JsonValue with_progress(wire::JsonValue plan, const wire::JsonValue& unfinished,
                              const wire::JsonValue& generated_key) {
  return plan.set(kUnfinished, unfinished).set(kGeneratedKey, generated_key);
}

Outcome<void> store_unfinished_plan(const BackupSite& site, const Setup& setup) {
  if (auto kept = site.run_on_all(order_for<jobs::Settle>(setup.repository)); !kept) return kept;
  wire::BackupPlan plan = setup.repository.plan;
  plan.enabled = false;
  return site.patch_config(wire::JsonValue().set(wire::kBackupKey, with_progress(json_of(plan), true, setup.new_key)));
}

Outcome<void> begin_archiving(Progress& progress, const BackupSite& site, const Setup& setup) {
  const wire::BackupPlan& plan = setup.repository.plan;
  if (auto shared = plan.in_s3() ? Outcome<void>() : check_shared_directory(site, plan.repo); !shared) return shared;
  if (auto stored = setup.new_stanza ? store_unfinished_plan(site, setup) : Outcome<void>(); !stored) return stored;
  if (auto made = site.run(site.any_member(), order_for<jobs::CreateStanza>(setup.repository)); !made)
    return std::unexpected(made.error());
  report_key(progress, setup);
  if (!setup.takes_over && (!site.plan || site.plan->repo != plan.repo || is_unfinished(site)))
    warn_of_earlier_backups(progress, site, setup);
  if (auto kept = setup.new_stanza ? Outcome<void>() : site.run_on_all(order_for<jobs::Settle>(setup.repository));
      !kept)
    return kept;
  const wire::JsonValue& before = site.config["postgresql"]["parameters"];
  wire::JsonValue parameters;
  if (before["archive_mode"] != "always") parameters.set("archive_mode", "on");
  if (before["archive_timeout"].is_null()) parameters.set("archive_timeout", kArchiveTimeout);
  wire::JsonValue patch = archiving_patch(plan, std::move(parameters));
  patch.set(wire::kBackupKey, with_progress(patch[wire::kBackupKey], nullptr, nullptr));
  if (auto set = site.patch_config(patch); !set) return set;
  progress.phase(fmt::format("{} archives to {}; {}, and {} full backups are kept", site.name(), plan.repo,
                             describe_schedule(plan), plan.keep));
  return {};
}

Done restart_for_archiving(Context& context, const deploy::TargetOptions& target) {
  context.progress.assume_yes();
  MembersOptions pending;
  pending.target = target;
  pending.pending = true;
  return restart(context, pending);
}

}  // namespace

Done backup_enable(Context& context, const BackupOptions& options) {
  const auto site = BackupSite::find(context, options.target);
  if (!site) return std::unexpected(site.error());
  if (auto primary = require_primary(*site->action, "enable backups"); !primary)
    return std::unexpected(primary.error());
  auto setup = plan_setup(context, options, *site);
  if (!setup) return std::unexpected(setup.error());
  auto good = check_setup(*site, *setup).and_then([&] { return options.approve(setup->restarts, setup->new_key); });
  if (good && setup->takes_over) good = keep_what_is_there(*site, setup->repository);
  if (!good) return std::unexpected(good.error());
  wire::BackupPlan& plan = setup->repository.plan;
  plan.keep = options.keep.value_or(plan.keep);
  const std::string what =
      fmt::format("{} to {}{}", site->name(), plan.repo,
                  setup->restarts ? ", and perform a rolling restart that can change the leader" : "");
  if (context.progress.dry_run()) {
    context.progress.plan(fmt::format("would archive {}, then take a backup; {}, and {} full backups are kept\n", what,
                                      describe_schedule(plan), plan.keep));
    return Exit::done;
  }
  if (setup->restarts)
    good = context.progress.confirm(fmt::format("Archive {}? Pooler clients will wait briefly.", what));
  context.progress.restart_clock();
  if (good) good = begin_archiving(context.progress, *site, *setup);
  if (!good) return std::unexpected(good.error());
  if (setup->restarts) {
    if (auto restarted = restart_for_archiving(context, options.target); !restarted) return restarted;
  }
  return backup_now(context, options);
}

Done backup_disable(Context& context, const BackupOptions& options) {
  const auto site = BackupSite::find(context, options.target);
  if (!site) return std::unexpected(site.error());
  if (!site->plan || !site->plan->enabled) {
    context.progress.say(site->no_backups().text + "; nothing was changed");
    return Exit::done;
  }
  const std::string what = fmt::format("archiving {} to {}", site->name(), site->plan->repo);
  if (context.progress.dry_run()) {
    context.progress.plan(fmt::format("would stop {}; existing backups are kept\n", what));
    return Exit::done;
  }
  if (auto sure =
          context.progress.confirm(fmt::format("Stop {}? Later writes will not be recoverable from backups.", what));
      !sure)
    return std::unexpected(sure.error());
  context.progress.restart_clock();
  if (auto archived = archive_remaining_wal(context.progress, *site, options.force); !archived)
    return std::unexpected(archived.error());
  const wire::JsonValue& before = site->config["postgresql"]["parameters"];
  wire::JsonValue parameters = wire::JsonValue::object();
  // With an empty command, PostgreSQL would keep all WAL.
  if (const std::string command = before.text("archive_command"); command.empty() || backup::is_our_command(command)) {
    parameters.set("archive_command", kNoArchive).set("restore_command", nullptr);
    if (before.integer("archive_timeout") == kArchiveTimeout) parameters.set("archive_timeout", nullptr);
  }
  auto set = site->patch_config(
      parameters_patch(std::move(parameters)).set(wire::kBackupKey, wire::JsonValue().set("enabled", false)));
  if (!set) return std::unexpected(set.error());
  context.progress.say(
      fmt::format("WAL archiving is stopped for {0}. Existing backups remain in {1}, and their keys on the members "
                  "until you enable another repository; "
                  "restore them with `pgdba restore {2} --name {0} --to latest`",
                  site->name(), site->plan->repo, repository_options(*site->plan)));
  return Exit::done;
}

}  // namespace pgdba::ops
