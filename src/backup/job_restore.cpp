// Jobs that restore a backup onto a member permanently: as a new replica, or to replace the cluster's data.
#include <fmt/format.h>

#include "backup/job.h"
#include "backup/new_stanza.h"
#include "backup/restore.h"
#include "backup/role_passwords.h"
#include "base/text.h"
#include "net/certificates.h"
#include "os/durable.h"
#include "pg/datadir/elsewhere.h"
#include "pg/datadir/replacement.h"

namespace pgdba::backup {

namespace {

// The agent does not know the passwords of the pooler and the exporters. They stay as the cluster has them today.
std::string keep_service_roles(Job& job) {
  const auto rows = job.ask(
      job.socket(),
      R"(SELECT string_agg(format('DO $do$ BEGIN CREATE ROLE %1$I; EXCEPTION WHEN duplicate_object THEN NULL; END $do$; )"
      R"(ALTER ROLE %1$I LOGIN PASSWORD %2$L VALID UNTIL %3$L;', rolname, rolpassword, )"
      R"(coalesce(to_json(rolvaliduntil) #>> '{}', 'infinity')), '') AS statements )"
      R"(FROM pg_authid WHERE rolname IN ('pgdba_pooler', 'pgdba_monitor'))",
      5s);
  return rows ? std::string(rows->text(0, "statements").value_or("")) : std::string();
}

// Covers every password that the restored data receives. Empty if no primary can be queried.
std::string password_digest(Job& job) {
  return read_password_statements(
             job, {job.superuser.user, job.replication.user, job.rewind.user, "pgdba_pooler", "pgdba_monitor"})
      .transform([&](std::string statements) {
        for (const pg::Login* role : {&job.superuser, &job.replication, &job.rewind})
          statements += role->password.reveal() + "\n";
        return net::sha256_hex(statements);
      })
      .value_or("");
}

}  // namespace

Result<void> clone_job(Job& job, const jobs::CloneBackup& /*order*/) {
  auto repository = job.repository();
  if (!repository) return std::unexpected(repository.error());
  auto catalog = ask_catalog(job.runner, *repository);
  if (!catalog) return std::unexpected(catalog.error());
  if (catalog->spans.empty() || !catalog->spans.back().missing.empty())
    return fail(Errc::denied, "no backup has continuous WAL up to the present");
  const auto label = choose_backup({}, catalog->stanza.backups, catalog->spans, false);
  if (!label) return std::unexpected(label.error());
  const auto done =
      pgbackrest(job.runner, *repository,
                 {"--pg1-path=" + job.layout.data_dir, "--tablespace-map-all=" + job.scratch.path + "/tablespaces",
                  "--set=" + *label, "--type=standby", "restore"},
                 kRestoreLimits);
  if (!done) return std::unexpected(done.error());
  if (!pg::folders_elsewhere(job.layout).empty()) return fail(Errc::denied, "the backup has tablespaces");
  return {};
}

Result<void> movable_job(Job& job, const jobs::CheckMovable& order) {
  const pg::Layout& layout = job.layout;
  if (const auto elsewhere = pg::folders_elsewhere(layout); !elsewhere.empty())
    return fail(Errc::denied,
                fmt::format("a part of its data is stored in {}, where the restored data would overwrite it",
                            join(elsewhere, ", ")));
  if (auto good = job.check_no_own_archive(); !good) return good;
  if (auto good = pg::check_data_movable(layout); !good) return good;
  if (order.postgres != std::to_string(job.member.postgres))
    return fail(Errc::denied, fmt::format("the backup is from PostgreSQL {}, and this member runs {}", order.postgres,
                                          job.member.postgres));
  return job.check_room(order.bytes.value_or(0));
}

Result<jobs::Staged> stage_job(Job& job, const jobs::Stage& order) {
  const auto turn = job.turn("restore", 1s);
  if (!turn) return std::unexpected(turn.error());
  auto repository = job.repository(order);
  if (!repository) return std::unexpected(repository.error());
  if (auto removed = pg::discard_staged(job.layout); !removed) return std::unexpected(removed.error());
  const RestoreOrder restore{order.label, order.target, job.scratch.path + "/data", order.timeline};
  const std::string passwords = password_digest(job);  // first, so that it is not newer than the passwords below
  const NewHome home{job.member.bin_dir,
                     job.layout.in_run("r"),
                     {job.superuser, job.replication, job.rewind},
                     keep_service_roles(job) + read_password_statements(job, {}).value_or(kRevertedPasswordsQuery),
                     {},
                     job.layout.postgresql_conf()};
  const auto restored = restore_server(job.runner, *repository, restore, home, say);
  if (!restored) return std::unexpected(restored.error());
  if (!os::list_folder(restore.data_dir + "/pg_tblspc").empty())
    return fail(Errc::denied, "the backup has tablespaces, for which an in-place restore has no directories");
  auto done = create_new_stanza(job, order.new_stanza, kRestoreStanzaRecord, restore.data_dir);
  // A member without pg_hba in its settings goes by this file.
  if (auto rules = os::read_file(job.layout.in_data("pg_hba.base.conf")); done && rules)
    done = os::write_atomic(restore.data_dir + "/pg_hba.conf", *rules);
  const std::string id = random_word();
  if (done) done = os::rename_durably(restore.data_dir, pg::staged_data(job.layout, id));
  if (!done) return std::unexpected(done.error());
  return jobs::Staged{.id = id,
                      .last_transaction = restored->last_transaction,
                      .warnings = restored->warnings,
                      .complete = restored->complete,
                      .has_libraries = restored->has_libraries,
                      .password_digest = passwords,
                      .parameters = restored->parameters,
                      .history = restored->history};
}

Result<jobs::PasswordDigest> password_digest_job(Job& job, const jobs::DigestPasswords& /*order*/) {
  return jobs::PasswordDigest{password_digest(job)};
}

Result<void> discard_job(Job& job, const jobs::Discard& order) {
  const auto turn = job.turn("restore", 10s);
  if (!turn) return std::unexpected(turn.error());
  // The data goes first, so that an interruption never leaves it without its stanza.
  auto done = pg::discard_staged(job.layout);
  if (!done) return done;
  if (const auto removed = remove_unused_stanza(job, kRestoreStanzaRecord); !removed) say(removed.error().text);
  done = os::remove_tree(pg::restored_origin(job.layout));
  if (done && order.kept.value_or(false)) done = os::remove_tree(pg::kept_data(job.layout));
  return done;
}

}  // namespace pgdba::backup
