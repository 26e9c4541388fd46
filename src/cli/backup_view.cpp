// Prints the results of `pgdba backup` and `pgdba restore`.
#include <fmt/format.h>

#include "cli/commands.h"
#include "cli/status_view.h"
#include "ops/backup/backup_origin.h"

namespace pgdba::cli {

namespace {

Table table_of(const std::vector<backup::Backup>& backups, bool tsv) {
  Table out({"BACKUP", "TYPE", tsv ? "MADE" : "COMPLETED", "SIZE", "STORED"});
  for (const backup::Backup& backup : backups) {
    out.row({{backup.label, backup.damaged ? Tint::bad : Tint::none},
             {backup.type + (backup.damaged ? " (damaged)" : "") + (backup.abandoned ? " (abandoned timeline)" : "")},
             {backup::format_here(backup.stop)},
             {human_bytes(backup.size), Tint::none, true},
             {human_bytes(backup.stored), Tint::none, true}});
  }
  return out;
}

void print_backup(const Terminal& terminal, const ops::BackupResult& result) {
  const backup::Backup& made = result.backup;
  if (terminal.structured()) {
    wire::JsonValue out;
    out.set("schema_version", 1)
        .set("cluster", result.cluster)
        .set("repository", result.repository)
        .set("label", made.label)
        .set("type", made.type);
    terminal.show(out.set("bytes", made.size)
                      .set("stored_bytes", made.stored)
                      .set("seconds", result.seconds)
                      .set("damaged", made.damaged)
                      .set("read_from", result.read_from));
  } else {
    terminal.data(fmt::format("{}: {} backup of {} ({}), read from {}, {} stored in {}, {}\n", made.label, made.type,
                              result.cluster, human_bytes(made.size), result.read_from, human_bytes(made.stored),
                              result.repository, human_seconds(result.seconds)));
  }
}

std::string ranges(const std::vector<backup::Span>& spans) {
  std::string out;
  for (const backup::Span& span : spans) {
    if (!span.backups.empty())
      out += fmt::format("from {} to {}\n", backup::format_here(span.from), backup::format_here(span.to));
    if (!span.missing.empty()) out += fmt::format("gap: {} is not in the archive\n", span.missing);
  }
  return spans.empty() ? "only to the end of a backup, with --to LABEL; take a new one with: pgdba backup\n" : out;
}

}  // namespace

Done backup_list(CommandContext& context, const ops::BackupOptions& options) {
  const auto origin = ops::find_origin(context, options.target, options.place, false);
  if (!origin) return std::unexpected(origin.error());
  const Terminal& terminal = context.terminal;
  const backup::Catalog& catalog = origin->catalog;
  const std::string& repo = origin->repository.plan.repo;
  if (terminal.structured()) {
    terminal.show(wire::encode(listing_of(catalog))
                      .set("schema_version", 1)
                      .set("cluster", origin->name)
                      .set("repository", repo));
    return Exit::done;
  }
  const Table table = table_of(catalog.stanza.backups, !context.terminal.table());
  if (!terminal.table()) {
    terminal.data(table.tsv());
    return Exit::done;
  }
  if (catalog.stanza.backups.empty())
    return give_up(Exit::failed, fmt::format("{} has no backup of {} yet", repo, origin->name), "pgdba backup");
  terminal.data(fmt::format("{} can be restored\n{}\n{}{} including WAL, in {}, stanza {}\n", origin->name,
                            terminal.qualify(ranges(catalog.spans)), table.render(terminal),
                            human_bytes(catalog.stored), repo, catalog.stanza.name));
  if (!catalog.earlier.empty())
    terminal.data(fmt::format("other stanzas with this cluster name (select with --stanza): {}\n",
                              fmt::join(catalog.earlier, ", ")));
  return Exit::done;
}

Done run_backup(CommandContext& context, ops::BackupOptions options) {
  options.on_backup = [&](const ops::BackupResult& result) { print_backup(context.terminal, result); };
  return ops::backup_now(context, options);
}

Done run_backup_enable(CommandContext& context, ops::BackupOptions options) {
  std::optional<std::string> flag;
  options.on_backup = [&](const ops::BackupResult& result) {
    print_backup(context.terminal, result);
    flag = result.flag;
  };
  Done done = ops::backup_enable(context, options);
  if (done && flag && context.terminal.table())
    context.terminal.say(fmt::format("Next: pgdba backup{0}   pgdba backup list{0}   pgdba backup drill{0}", *flag));
  return done;
}

Done run_restore(CommandContext& context, ops::RestoreOptions options) {
  options.on_ready = ready_printer(context);
  options.on_backup = [&](const ops::BackupResult& result) { print_backup(context.terminal, result); };
  return ops::restore(context, options);
}

}  // namespace pgdba::cli
