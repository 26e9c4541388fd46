#include "ops/import/replication.h"

#include <fmt/format.h>

#include "ops/import/source_address.h"

namespace pgdba::ops::imports {

namespace {

std::string subscription_address(const ImportRun& run) {
  std::string out = connection_string(run.source_address) + connection_parameter("options", session_options()) +
                    " connect_timeout=10 keepalives_idle=10 keepalives_interval=5 keepalives_count=4";
  if (!run.source_address.password.empty())
    out += connection_parameter("password", run.source_address.password.reveal());
  return net::quote_literal(out);
}

Result<void> create_publication(ImportRun& run, const std::vector<SourceTable>& tables) {
  std::vector<std::string> statements = {"CREATE PUBLICATION " + run.record.id};
  for (const SourceTable& table : tables) {
    if (table.published)
      statements.push_back(fmt::format("ALTER PUBLICATION {} ADD TABLE ONLY {}", run.record.id, table.name));
  }
  return run.source.execute_in_batches(statements);
}

Result<void> create_slot(ImportRun& run) {
  run.progress.say("creating the replication slot, which waits for the source's open transactions");
  return run.source.execute(fmt::format("SET LOCAL lock_timeout = 0; SET LOCAL statement_timeout = {}; "
                                        "SELECT pg_create_logical_replication_slot('{}', 'pgoutput')",
                                        std::min<int64_t>(run.timeout() / 1ms, INT32_MAX), run.record.id),
                            run.timeout() + 5s);
}

// With synchronous_commit = on, the slot advances only as far as a failover preserves. The workers must not act as the
// tables' owners, to whom row-level security can apply, and must parse money as the source's sessions print it.
Result<void> create_subscription(ImportRun& run) {
  const auto options = run.target.value(
      "SELECT string_agg(CASE attname WHEN 'substream' THEN ', streaming = off' WHEN 'subrunasowner' THEN "
      "', run_as_owner = true' END, '') FROM pg_attribute WHERE attrelid = 'pg_subscription'::regclass");
  if (!options) return std::unexpected(options.error());
  return run.target
      .value(fmt::format(
          "ALTER ROLE CURRENT_USER IN DATABASE {3} SET lc_monetary = 'C'; "
          "CREATE SUBSCRIPTION {0} CONNECTION {1} PUBLICATION {0} "
          "WITH (enabled = false, create_slot = false, synchronous_commit = on{2}); "
          "SELECT format('pg_%s_sync_%%s_%s', oid, system_identifier) FROM pg_subscription, pg_control_system() "
          "WHERE subname = '{0}'",
          run.record.id, subscription_address(run), *options, run.quoted_app()))
      .transform([&](std::string format) { run.record.sync_slot_format = std::move(format); });
}

Result<bool> has_subscription(ImportRun& run) {
  const auto found =
      run.cluster.value(fmt::format("SELECT 1 FROM pg_subscription WHERE subname = '{}'", run.record.id));
  if (!found) return std::unexpected(found.error());
  if (found->empty()) return false;
  return (run.target.is_open() ? Result<void>() : run.connect_target()).transform([] { return true; });
}

// The commit flushes the WAL, including earlier asynchronous commits. Subscribers ignore the message.
Result<std::string> write_marker(ImportRun& run) {
  return run.source.value("SELECT pg_logical_emit_message(true, 'pgdba', '')");
}

// Terminates the senders that still use the slots.
Result<void> release_slots(ImportRun& run) {
  for (const Wait wait(run.source.limit(30s), 10ms, 500ms);;) {
    const auto active = run.source.column(
        fmt::format("SELECT slot_name, pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE active AND {}",
                    own_slots_condition(run.record)));
    if (!active || active->empty()) return active.transform([](const auto&) {});
    if (!wait.more()) return fail(Errc::timeout, "these slots of the source are still in use: " + summarize(*active));
  }
}

}  // namespace

Result<void> set_replica_identities(Database& database, const Record& record, bool full) {
  for (const SavedDefinition& table : record.replica_identities) {
    auto done = database.execute(
        fmt::format("ALTER TABLE IF EXISTS ONLY {} REPLICA IDENTITY {}", table.name, full ? "FULL" : table.definition));
    if (!done) return done;
  }
  return {};
}

// The publication must exist before the slot's first change.
Result<void> create_replication(ImportRun& run, const std::vector<SourceTable>& tables) {
  return create_publication(run, tables).and_then([&] { return create_slot(run); }).and_then([&] {
    return create_subscription(run);
  });
}

// Setting the same address again does not restart the workers.
Result<void> enable_subscription(ImportRun& run) {
  return run.target.execute(fmt::format("ALTER SUBSCRIPTION {0} CONNECTION {1}; ALTER SUBSCRIPTION {0} ENABLE",
                                        run.record.id, subscription_address(run)));
}

Result<void> disable_subscription(ImportRun& run) {
  const auto exists = has_subscription(run);
  if (!exists || !*exists) return exists.transform([](bool) {});
  if (auto done = run.target.execute(fmt::format("ALTER SUBSCRIPTION {} DISABLE", run.record.id)); !done) return done;
  for (const Wait wait(run.target.limit(30s), 2ms, 100ms);;) {
    const auto workers = run.target.column(fmt::format(
        "SELECT pid, pg_terminate_backend(pid) FROM pg_stat_subscription WHERE subname = '{}' AND pid IS NOT NULL",
        run.record.id));
    if (!workers || workers->empty()) return workers.transform([](const auto&) {});
    if (!wait.more()) return fail(Errc::timeout, "the subscription's workers did not exit: " + summarize(*workers));
  }
}

// A subscription has no command for this. Its workers are stopped, so the table's state can be reset atomically.
Result<void> copy_table_again(ImportRun& run, const std::string& table) {
  const std::string relation = net::quote_literal(table) + "::regclass::oid";
  return disable_subscription(run)
      .and_then([&] {
        return run.target.execute(
            fmt::format("DELETE FROM ONLY {0}; SELECT pg_replication_origin_drop(roname) FROM pg_replication_origin, "
                        "pg_subscription s WHERE subname = '{2}' AND roname = format('pg_%s_%s', s.oid, {1}); "
                        "UPDATE pg_subscription_rel SET srsubstate = 'i', srsublsn = NULL WHERE srrelid = {1}",
                        table, relation, run.record.id),
            kDataTimeout);
      })
      .and_then([&] { return enable_subscription(run); });
}

Result<void> catch_up(ImportRun& run, Duration timeout) {
  const auto marker = write_marker(run);
  if (!marker) return std::unexpected(marker.error());
  for (const Wait wait(run.source.limit(timeout), 1ms, 200ms);;) {
    const auto reached = run.source.value(fmt::format(
        "SELECT confirmed_flush_lsn >= '{}' FROM pg_replication_slots WHERE slot_name = '{}'", *marker, run.record.id));
    if (!reached) return std::unexpected(reached.error());
    if (*reached == "t") return {};
    if (reached->empty()) return fail(Errc::not_found, "the replication slot no longer exists on the source");
    if (!wait.more()) return fail(Errc::timeout, "the subscription did not catch up with the source");
  }
}

// The first byte of a message is its type. INSERT, UPDATE and DELETE continue with the table's OID, and TRUNCATE has
// that of its first table at offset 6.
Result<std::vector<std::string>> tables_changed_in_slot(ImportRun& run) {
  return release_slots(run).and_then([&] { return write_marker(run); }).and_then([&](const std::string&) {
    return run.source.column(fmt::format(
        "SELECT DISTINCT ('x' || encode(substr(data, CASE get_byte(data, 0) WHEN ascii('T') THEN 7 ELSE 2 END, 4), "
        "'hex'))"
        "::bit(32)::bigint::oid::regclass FROM pg_logical_slot_peek_binary_changes('{0}', NULL, NULL, 'proto_version', "
        "'1', 'publication_names', '{0}') WHERE chr(get_byte(data, 0)) IN ('I', 'U', 'D', 'T')",
        run.record.id));
  });
}

std::string own_slots_condition(const Record& record) {
  return fmt::format("(starts_with(slot_name, '{}') OR slot_name ~ format({}, '[0-9]+'))", record.id,
                     net::quote_literal("^" + record.sync_slot_format + "$"));
}

// The publication goes before the identities, without which it would make UPDATE fail.
Result<void> remove_from_source(ImportRun& run) {
  return release_slots(run)
      .and_then([&] {
        return run.source.execute("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE " +
                                  own_slots_condition(run.record));
      })
      .and_then([&] { return run.source.execute("DROP PUBLICATION IF EXISTS " + run.record.id); })
      .and_then([&] { return set_replica_identities(run.source, run.record, false); });
}

Result<void> drop_subscription(ImportRun& run) {
  return has_subscription(run).and_then([&](bool exists) {
    if (!exists) return Result<void>();
    return run.target.execute(
        fmt::format("ALTER SUBSCRIPTION {0} SET (slot_name = NONE); DROP SUBSCRIPTION {0}", run.record.id));
  });
}

}  // namespace pgdba::ops::imports
