// Prints the findings of `pgdba doctor`, and renders them for `pgdba report`.
#include <fmt/format.h>

#include "cli/commands.h"
#include "cli/etcd_view.h"
#include "cli/status_view.h"
#include "ops/diagnosis/examine.h"
#include "ops/diagnosis/report_parts.h"

namespace pgdba::cli {

namespace {

Tint urgency_tint(doctor::Urgency urgency) {
  return urgency == doctor::Urgency::now ? Tint::bad : urgency == doctor::Urgency::soon ? Tint::warn : Tint::dim;
}

std::vector<doctor::Finding> qualified_findings(const Terminal& terminal, const ops::Examination& seen) {
  auto findings = doctor::judge(seen.facts);
  for (doctor::Finding& finding : findings) {
    finding.text = terminal.qualify(finding.text);
    finding.command = terminal.qualify(finding.command);
  }
  return findings;
}

wire::JsonValue doctor_json(const Target& target, const ops::Examination& seen,
                            const std::vector<doctor::Finding>& findings) {
  const auto text = [](const std::string& value) { return value.empty() ? wire::JsonValue() : wire::JsonValue(value); };
  wire::JsonValue list = wire::JsonValue::list(), unknown = wire::JsonValue::list();
  for (const doctor::Finding& finding : findings) {
    wire::JsonValue one;
    one.set("urgency", doctor::to_string(finding.urgency))
        .set("check", finding.check)
        .set("code", text(finding.code))
        .set("member", text(finding.member));
    list.add(one.set("text", finding.text).set("command", text(to_type(finding.command))));
  }
  for (const ops::Unknown& item : seen.unknown) {
    wire::JsonValue one;
    unknown.add(one.set("member", text(item.member)).set("text", item.text));
  }
  wire::JsonValue out;
  out.set("schema_version", 1)
      .set("name", text(target.name))
      .set("healthy", !doctor::something_is_wrong(findings) && seen.full.sight.answers > 0)
      .set("complete", seen.unknown.empty());
  if (seen.full.quorum) out.set("etcd_quorum", etcd_quorum_json(*seen.full.quorum));
  return out.set("findings", std::move(list)).set("unknown", std::move(unknown));
}

std::string doctor_text(const Terminal& terminal, const Target& target, const ops::Examination& seen,
                        const std::vector<doctor::Finding>& findings) {
  std::string out;
  for (const doctor::Finding& finding : findings) {
    out += fmt::format(
        "{}  {}\n",
        terminal.tint(urgency_tint(finding.urgency), fmt::format("{:<6}", doctor::to_string(finding.urgency))),
        finding.text);
    if (!finding.command.empty())
      out += fmt::format("        {}\n", terminal.tint(Tint::bold, to_type(finding.command)));
  }
  if (seen.full.quorum && seen.full.quorum->unchecked.empty()) out += etcd_summary(*seen.full.quorum) + "\n";
  const bool no_problem = !doctor::something_is_wrong(findings) && seen.full.sight.answers > 0;
  if (no_problem && !seen.unknown.empty()) {
    out += "the completed checks passed, but some checks could not run:\n";
  } else if (no_problem) {
    out += fmt::format("{}  no problems found in {}{}\n", terminal.tint(Tint::good, "fine  "),
                       target.name.empty() ? seen.full.sight.scope : target.name,
                       findings.empty() ? "" : ", apart from the recommendations above");
  }
  for (const ops::Unknown& item : seen.unknown) {
    out += terminal.tint(Tint::dim,
                         fmt::format("not known  {}{}", item.member.empty() ? "" : item.member + ": ", item.text)) +
           "\n";
  }
  return out;
}

}  // namespace

Done doctor(CommandContext& context, const DoctorOptions& options) {
  const auto found = deploy::find_deployment(context, options.target);
  if (!found) return std::unexpected(found.error());
  const Deployment& deployment = **found;
  const Target& target = deployment.target();
  const os::ActAs act(deployment.identity());
  client::Rest rest(context.loop, target.credentials, target.tls);
  const Duration timeout = ops::diagnosis_timeout(options.timeout_s);
  ops::Examination seen = ops::examine(context, rest, deployment, timeout);
  for (ops::Unknown& item : seen.unknown) item.text = context.terminal.qualify(item.text);
  const auto findings = qualified_findings(context.terminal, seen);
  if (context.terminal.structured()) {
    context.terminal.show(doctor_json(target, seen, findings));
  } else if (context.terminal.table()) {
    context.terminal.data(doctor_text(context.terminal, target, seen, findings));
  } else {
    Table table({"urgency", "check", "member", "text", "command"});
    for (const doctor::Finding& finding : findings) {
      table.row({{std::string(doctor::to_string(finding.urgency))},
                 {finding.check},
                 {finding.member},
                 {finding.text},
                 {to_type(finding.command)}});
    }
    context.terminal.data(table.tsv());
  }
  if (seen.full.sight.answers == 0) return Exit::unreachable;
  return doctor::something_is_wrong(findings) ? Exit::failed : Exit::done;
}

Done run_report(CommandContext& context, const ops::ReportOptions& options) {
  const auto written =
      ops::write_report(context, options, [&](const Deployment& deployment, const ops::Examination& seen) {
        const auto findings = qualified_findings(context.terminal, seen);
        const Target& target = deployment.target();
        return std::vector<ops::Part>{
            {"status.json", wire::format_json_value(status_json(deployment, seen.full, context.loop.now())),
             ops::Part::Kind::json},
            {"doctor.json", wire::format_json_value(doctor_json(target, seen, findings)), ops::Part::Kind::json},
            {"doctor.txt", doctor_text(Terminal({.colour = Colour::never}), target, seen, findings)}};
      });
  if (!written) return std::unexpected(written.error());
  context.terminal.data(written->path + "\n");
  context.terminal.say(
      fmt::format("{} files, {}, without passwords. The report contains host, database and role names: tar -tzf {}",
                  written->files, human_bytes(written->bytes), written->path));
  return Exit::done;
}

}  // namespace pgdba::cli
