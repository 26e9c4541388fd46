#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <memory>

#include "base/text.h"
#include "cli/arguments.h"

namespace pgdba::cli {

namespace {

// The options live as long as the parser's callbacks.
template <class Options>
std::shared_ptr<Options> make(Options options = {}) {
  return std::make_shared<Options>(std::move(options));
}

void add_up(CLI::App& app, Parsed& parsed) {
  auto options = make<deploy::UpOptions>();
  CLI::App* command = app.add_subcommand("up", "Create a cluster on this machine, or start an existing one");
  command->add_option("--name", options->name, "Cluster name (default: local-ha)")->type_name("NAME");
  command->add_option("--nodes", options->nodes, "Number of PostgreSQL nodes, 1 to 7 (default: 3); etcd always has 3 members")
      ->type_name("N");
  command
      ->add_option("--data-dir", options->data_dir,
                   "Directory for all cluster files (default: ~/.local/share/pgdba/NAME, as root /var/lib/pgdba/NAME)")
      ->type_name("DIR");
  command
      ->add_option("--pg-bin-dir", options->pg_bin_dir, "PostgreSQL binary directory (default: newest tested version found)")
      ->type_name("DIR");
  command->add_option("--port-offset", options->port_offset, "Offset added to ports 5432…, 8008… and 6432 (default: 0)")
      ->type_name("N");
  command
      ->add_option("--profile", options->profile,
                   "fast: failover in seconds, ttl 3 s (default); standard: ttl 10 s, for slow or shared machines")
      ->type_name("P");
  command->add_flag("--monitoring", options->monitoring,
                    "Also run Debian's Prometheus with alert rules; it then starts and stops with the cluster");
  command->add_flag("--secure-etcd", options->secure_etcd,
                    "Restart a running cluster whose etcd does not require a client certificate yet, and convert it");
  command->add_flag("--docker", options->docker,
                    "Run in containers, using the Compose project in deployments/docker and its .env");
  command
      ->add_option("--compose-dir", options->compose_dir,
                   "With --docker: directory of docker-compose.yml (default: ../deployments/docker relative to this program)")
      ->type_name("DIR");
  command->add_option("--timeout", options->timeout_s, "Seconds to wait until the cluster is ready (default: 90)")
      ->check(CLI::Range(0.0, 1e6))->type_name("S");
  command->add_flag("--dry-run", parsed.terminal.dry_run, "Run the checks and show the planned actions without changing anything");
  command->add_flag("-y,--yes", parsed.terminal.yes, "Ignored; this command does not prompt");
  add_output(*command, parsed);
  command->footer(
      "Examples:\n"
      "  pgdba up\n"
      "  pgdba up --name two --port-offset 100          a second cluster on the same machine\n"
      "  pgdba up --nodes 5 --profile standard\n"
      "  pgdba up -o json > cluster.json                for scripts: progress is on stderr\n"
      "  pgdba up --docker                              in containers; down, logs, psql … work as usual\n"
      "With --docker, ports, passwords and timings are read from .env next to docker-compose.yml. A missing .env is\n"
      "created with two random passwords.\n"
      "The command is safe to repeat, also after a reboot: it starts stopped processes and changes nothing else.");
  command->callback([options, &parsed] { parsed.run = [options](CommandContext& context) { return run_up(context, *options); }; });
}

void add_down(CLI::App& app, Parsed& parsed) {
  auto options = make<deploy::DownOptions>();
  CLI::App* command = app.add_subcommand("down", "Stop a local cluster and keep its data");
  add_target(*command, options->target, false);
  command->add_flag("--purge", options->purge,
                    "Also delete all data, and verify that no process, open port or file remains");
  command->add_option("--delete-volume", options->delete_volume, "In containers, also delete this volume with the backups")
      ->needs("--purge")
      ->type_name("NAME");
  command->add_option("--timeout", options->timeout_s, "Seconds that a node may take to stop before it is killed (default: 60)")
      ->check(CLI::Range(0.0, 1e6))
      ->type_name("S");
  add_consent(*command, parsed);
  add_output(*command, parsed);
  command->footer(
      "Examples:\n  pgdba down                  `pgdba up` starts it again\n  pgdba down --purge --yes    delete the cluster "
      "and its data");
  command->callback(
      [options, &parsed] { parsed.run = [options](CommandContext& context) { return deploy::down(context, *options); }; });
}

// The cluster by its name alone, too, and how long to wait for who does not answer.
template <class Options>
void add_examined(CLI::App& command, Options& options) {
  add_target(command, options.target, true);
  command.add_option("cluster", options.target.name, "Cluster name; optional if only one is registered")
      ->type_name("CLUSTER")
      ->excludes(command.get_option("--name"));
  command
      .add_option("--timeout", options.timeout_s, "Seconds to wait for unresponsive members (default: 2; for PostgreSQL at least 5)")
      ->check(CLI::Range(0.0, 1e6))
      ->type_name("S");
}

void add_doctor(CLI::App& app, Parsed& parsed) {
  auto options = make<DoctorOptions>();
  CLI::App* command = app.add_subcommand("doctor", "List current and upcoming problems by urgency, with commands to fix them");
  add_examined(*command, *options);
  add_watch(*command, parsed);
  add_output(*command, parsed);
  command->add_flag_callback("--json", [&parsed] { parsed.terminal.format = Format::json; }, "The same as -o json");
  command->footer(
      "Examples:\n"
      "  pgdba doctor\n"
      "  pgdba doctor prod --json | jq '.findings[].text'\n"
      "The command is read-only. Exit codes: 0 no problems or only advice, 1 problems found, 5 no member responds.");
  command->callback([options, &parsed] { parsed.run = [options](CommandContext& context) { return doctor(context, *options); }; });
}

void add_report(CLI::App& app, Parsed& parsed) {
  auto options = make<ops::ReportOptions>();
  CLI::App* command = app.add_subcommand("report", "Collect logs, status, settings and `doctor` findings in one archive, without passwords");
  add_examined(*command, *options);
  command->add_option("--output", options->file, "Output file (default: ./pgdba-CLUSTER-TIME.tar.gz)")->type_name("FILE");
  command->footer(
      "Examples:\n"
      "  pgdba report\n"
      "  pgdba report prod --output /tmp/prod.tar.gz\n"
      "Passwords, keys and values in logged statements are replaced by ***. Host, database and role names are kept, so review\n"
      "the archive before sharing it.");
  command->callback([options, &parsed] { parsed.run = [options](CommandContext& context) { return run_report(context, *options); }; });
}

void add_ui(CLI::App& app, Parsed& parsed) {
  auto options = make<UiOptions>();
  CLI::App* command = app.add_subcommand("ui", "Open the live status page in a browser, or print its URL");
  add_target(*command, options->target, true);
  command->add_flag("--print", options->print, "Only print the URL");
  add_output(*command, parsed);
  command->footer("Example:\n  pgdba ui\nEach agent serves the page at /ui on its REST API port.");
  command->callback([options, &parsed] { parsed.run = [options](CommandContext& context) { return ui(context, *options); }; });
}

void add_env(CLI::App& app, Parsed& parsed) {
  auto options = make<EnvOptions>();
  CLI::App* command =
      app.add_subcommand("env", "Print connection URLs and libpq settings as shell variables");
  add_target(*command, options->target, false);
  add_output(*command, parsed);
  command->footer(
      "Example:\n  eval \"$(pgdba env)\" && psql -c 'select now()'\nIt sets PGPASSFILE (a file of mode 0600), never "
      "PGPASSWORD. psql and other libpq programs then connect to the leader.\n"
      "Applications use PGDBA_POOLER_URL. Through the pooler, database NAME_ro is database NAME on a replica.\n"
      "For a cluster of `up` without containers, it also sets the variables for etcdctl and patronictl.");
  command->callback(
      [options, &parsed] { parsed.run = [options](CommandContext& context) { return env(context, *options); }; });
}

void add_psql(CLI::App& app, Parsed& parsed) {
  auto options = make<PsqlOptions>();
  CLI::App* command = app.add_subcommand("psql", "Run psql, connected to the leader");
  add_target(*command, options->target, false);
  command->add_flag("--replica", options->replica, "Connect to a replica instead (read-only)");
  command->add_option("arguments", options->arguments, "Arguments for psql, after --")->type_name("ARG");
  command->footer(
      "Examples:\n  pgdba psql\n  pgdba psql -- -c 'select pg_is_in_recovery()'\n  pgdba psql --replica -- -f "
      "report.sql");
  command->callback(
      [options, &parsed] { parsed.run = [options](CommandContext& context) { return psql(context, *options); }; });
}

void add_logs(CLI::App& app, Parsed& parsed) {
  auto options = make<deploy::LogsOptions>();
  CLI::App* command =
      app.add_subcommand("logs", "Show the logs of the nodes, etcd and the pooler on this machine in time order");
  command->add_option("source", options->sources, "Only these sources: a member, etcd, etcd1, pooler, supervisor; on a server also agent, keeper")->type_name("SOURCE");
  add_target(*command, options->target, false);
  command->add_flag("-f,--follow", options->follow, "Keep printing new log lines");
  command->add_option("-n,--lines", options->lines, "Number of recent lines per source, or 0 for all (default: 200)")
      ->type_name("N");
  add_output(*command, parsed);
  command->footer("Examples:\n  pgdba logs -f\n  pgdba logs pg-primary -n 50\n  pgdba logs etcd supervisor");
  command->callback(
      [options, &parsed] { parsed.run = [options](CommandContext& context) { return logs(context, *options); }; });
}

struct VerbText {
  deploy::Verb verb;
  const char* name;
  const char* about;
  const char* footer;
};

void add_verb(CLI::App& app, Parsed& parsed, const VerbText& text) {
  auto options = make<ops::VerbOptions>();
  options->verb = text.verb;
  CLI::App* command = app.add_subcommand(text.name, text.about);
  command->add_option("target", options->what, "A member, primary, replica, etcd1, etcd-leader, pooler, all")
      ->type_name("TARGET");
  add_target(*command, options->target, false);
  auto no_wait = make<bool>();
  command->add_flag("--no-wait", *no_wait,
                    "Return when the processes reach the requested state; do not wait for the cluster to react");
  command->add_option("--timeout", options->timeout_s, "Seconds to wait (default: 60)")
      ->check(CLI::Range(0.0, 1e6))->type_name("S");
  add_consent(*command, parsed);
  add_output(*command, parsed);
  command->footer(text.footer);
  command->callback([options, no_wait, &parsed] {
    options->wait = !*no_wait;
    parsed.run = [options](CommandContext& context) { return ops::act_on(context, *options); };
  });
}

}  // namespace

CLI::App* add_status(CLI::App& parent, Parsed& parsed) {
  auto options = make<StatusOptions>();
  CLI::App* command = parent.add_subcommand("status", "Show roles, replication lag and problems");
  add_target(*command, options->target, true);
  add_watch(*command, parsed);
  command->add_flag("--check", options->check,
                    "Print one line and exit like a Nagios plugin: 0 OK, 1 degraded, 2 no leader or commits wait, 3 unknown");
  command
      ->add_option("--timeout", options->timeout_s,
                   "Seconds to wait for unresponsive members (default: 2; 0.4 for a local cluster without --check)")
      ->check(CLI::Range(0.0, 1e6))
      ->type_name("S");
  add_output(*command, parsed);
  command->footer(
      "Examples:\n"
      "  pgdba status\n"
      "  pgdba status --watch=0.5\n"
      "  pgdba status -o json | jq .leader\n"
      "  pgdba cluster status --patroni-url http://db1:8008,http://db2:8008\n"
      "An unknown value is `-` in the table and null in JSON, never 0. Exit codes: 1 no leader, 5 no member responds.");
  command->callback(
      [options, &parsed] { parsed.run = [options](CommandContext& context) { return status(context, *options); }; });
  return command;
}

void add_local_commands(CLI::App& app, Parsed& parsed) {
  add_up(app, parsed);
  add_down(app, parsed);
  add_status(app, parsed);
  add_top(app, parsed);
  add_doctor(app, parsed);
  add_report(app, parsed);
  add_ui(app, parsed);
  add_env(app, parsed);
  add_psql(app, parsed);
  add_logs(app, parsed);
  static constexpr VerbText kVerbs[] = {
      {deploy::Verb::stop, "stop", "Stop a node or an etcd member cleanly; it stays down until `start`",
       "Examples:\n  pgdba stop primary         a replica takes over immediately\n  pgdba stop etcd-leader"},
      {deploy::Verb::start, "start", "Start stopped or killed processes (default: all that are down)",
       "Examples:\n  pgdba start\n  pgdba start pg-primary"},
      {deploy::Verb::kill, "kill", "Send SIGKILL to all processes of a node at once: agent, guardian, PostgreSQL",
       "Examples:\n  pgdba kill primary         simulate a power failure; then run: pgdba status\n  pgdba kill etcd1"},
      {deploy::Verb::freeze, "freeze", "Send SIGSTOP to all processes of a node to simulate a hang; connections stay open",
       "Example:\n  pgdba freeze primary       `pgdba thaw` resumes it"},
      {deploy::Verb::thaw, "thaw", "Send SIGCONT to frozen processes (default: all)",
       "Example:\n  pgdba thaw"}};
  for (const VerbText& text : kVerbs) add_verb(app, parsed, text);
}

}  // namespace pgdba::cli
