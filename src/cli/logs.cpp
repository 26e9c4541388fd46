// `pgdba logs [-f] [SOURCE…]`: the cluster's logs on this machine as one stream, each line with its source in front.
#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "cli/commands.h"
#include "deploy/common/log_merge.h"

namespace pgdba::cli {

namespace {

constexpr std::array<int, 6> kColours = {36, 33, 35, 32, 34, 31};

void print_log_lines(const Terminal& terminal, const std::vector<std::string>& sources, const std::vector<deploy::LogLine>& lines) {
  size_t width = 0;
  for (const std::string& source : sources) width = std::max(width, source.size());
  bool json = terminal.options().format == Format::json;
  std::string out;
  for (const deploy::LogLine& line : lines) {
    if (json) {
      wire::JsonValue item;
      bool known = line.time != WallTime{};
      item.set("schema_version", 1)
          .set("time", known ? wire::JsonValue(format_utc(line.time)) : wire::JsonValue())
          .set("source", line.source)
          .set("line", line.text);
      out += wire::format_json_value(item, JsonStyle::compact) + "\n";
      continue;
    }
    auto index = static_cast<size_t>(std::ranges::find(sources, line.source) - sources.begin());
    std::string name = fmt::format("{:{}}", line.source, width);
    if (terminal.colour_out()) name = fmt::format("\x1b[{}m{}\x1b[0m", kColours.at(index % kColours.size()), name);
    out += fmt::format("{} | {}\n", name, line.text);
  }
  terminal.data(out);
}

}  // namespace

Done logs(CommandContext& context, const deploy::LogsOptions& options) {
  const auto found = deploy::find_deployment(context, options.target);
  if (!found) return std::unexpected(found.error());
  const os::ActAs act((*found)->identity());
  const auto sources = (*found)->log_sources(options.sources);
  if (!sources) return std::unexpected(sources.error());
  deploy::LogsOptions selected = options;
  selected.sources = *sources;
  const auto print = [&](const std::vector<deploy::LogLine>& lines) { print_log_lines(context.terminal, *sources, lines); };
  return (*found)->read_logs(selected, print).transform([] { return Exit::done; });
}

}  // namespace pgdba::cli
