// `pgdba doctor`: what is wrong or soon will be, the most urgent first, each with the command that mends it.
#include "cli/commands.h"
#include "cli/examine.h"

namespace pgdba::cli {

Done doctor(Context& context, const DoctorOptions& options) {
  auto target = find_target(context, options.target);
  if (!target) return tl::unexpected(target.error());
  std::optional<os::ActAs> act;
  if (target->managed) {
    auto identity = identity_of(*target);
    if (!identity) return tl::unexpected(identity.error());
    act.emplace(*identity);
  }
  Rest rest(context.loop, target->credentials, target->tls);
  const Duration patience = patience_for(options.timeout_s);
  const Examination seen = examine(context, rest, *target, patience);
  const auto findings = doctor::judge(seen.facts);
  if (context.terminal.structured()) {
    context.terminal.show(doctor_json(*target, seen, findings));
  } else if (context.terminal.table()) {
    context.terminal.data(doctor_text(context.terminal, *target, seen, findings));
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

}  // namespace pgdba::cli
