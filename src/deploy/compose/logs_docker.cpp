// `pgdba logs` of containers: `docker compose logs`, ordered by time and written like the logs of processes.
#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "deploy/compose/compose_deployment.h"
#include "deploy/compose/containers.h"

namespace pgdba::deploy {

namespace {

DockerCall call_logs(const ClusterFile& cluster, std::vector<std::string> options, const std::vector<std::string>& services) {
  std::vector<std::string> arguments = {"logs", "--no-color", "--timestamps"};
  arguments.insert(arguments.end(), options.begin(), options.end());
  arguments.insert(arguments.end(), services.begin(), services.end());
  return compose_call(cluster.compose->folder, cluster.compose->project, arguments);
}

}  // namespace

Outcome<void> ComposeDeployment::read_logs(const LogsOptions& options, const LogSink& sink) const {
  std::string newest;
  auto print = [&](const std::vector<std::string>& texts) {
    std::vector<ComposeLine> lines;
    for (const std::string& text : texts) {
      if (auto line = parse_compose_line(text)) lines.push_back(std::move(*line));
    }
    // Moments of one format and one zone: their text sorts as they do.
    std::ranges::stable_sort(lines, {}, &ComposeLine::moment);
    std::vector<LogLine> out;
    for (ComposeLine& line : lines) {
      newest = std::max(newest, line.moment);
      out.push_back({time_of_line(line.moment).value_or(WallTime{}), std::move(line.service), std::move(line.text)});
    }
    sink(out);
  };
  auto so_far = call_logs(cluster(), {"--tail", options.lines > 0 ? std::to_string(options.lines) : "all"}, options.sources);
  std::vector<std::string> all;
  so_far.on_lines = [&](const std::vector<std::string>& lines) { all.insert(all.end(), lines.begin(), lines.end()); };
  so_far.patience.reset();
  if (auto done = run_compose(so_far); !done) return std::unexpected(done.error());
  print(all);
  if (!options.follow) return {};
  // Docker gives what is as new as that again.
  const std::string last = newest;
  DockerCall follow = call_logs(cluster(), {"--follow", "--since", last.empty() ? "0s" : last}, options.sources);
  follow.patience.reset();
  follow.on_lines = [&](std::vector<std::string> texts) {
    std::erase_if(texts, [&](const std::string& line) {
      auto parsed = parse_compose_line(line);
      return parsed && !last.empty() && parsed->moment <= last;
    });
    print(texts);
  };
  if (auto done = run_compose(follow); !done) return std::unexpected(done.error());
  return {};
}

std::optional<CapturedLog> ComposeDeployment::capture_log() const {
  CapturedLog out{"containers.log", {}};
  DockerCall call = call_logs(cluster(), {"--tail", "3000"}, {});
  call.on_lines = [&](const std::vector<std::string>& lines) { out.text += join(lines, "\n") + "\n"; };
  if (auto done = run_compose(call); !done) out.text += done.error().text + "\n";
  return out;
}

}  // namespace pgdba::deploy
