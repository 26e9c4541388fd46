// `pgdba report`: creates one file to attach to a support request.
#include <fmt/format.h>
#include <unistd.h>

#include <cstdlib>

#include "deploy/clusters.h"
#include "net/process.h"
#include "ops/diagnosis/report_parts.h"
#include "os/files.h"

namespace pgdba::ops {

namespace {

constexpr size_t kMostOfAReport = size_t{1} << 30;

// A private temporary directory, which the destructor removes.
class ScratchDirectory {
 public:
  ScratchDirectory() {
    const char* where = std::getenv("TMPDIR");
    path_ = std::string(where != nullptr && *where != '\0' ? where : "/tmp") + "/pgdba-report-XXXXXX";
    made_ = ::mkdtemp(path_.data()) != nullptr;
  }
  ~ScratchDirectory() {
    if (made_) (void)os::remove_tree(path_);
  }
  ScratchDirectory(const ScratchDirectory&) = delete;
  ScratchDirectory& operator=(const ScratchDirectory&) = delete;
  [[nodiscard]] bool made() const { return made_; }
  [[nodiscard]] const std::string& path() const { return path_; }

 private:
  std::string path_;
  bool made_ = false;
};

Result<std::string> pack(Context& context, const std::string& name, const std::vector<Part>& parts,
                         const doctor::Redactor& redactor) {
  const ScratchDirectory scratch;
  if (!scratch.made()) return std::unexpected(os::errno_error(scratch.path()));
  for (const Part& part : parts) {
    const std::string path = scratch.path() + "/" + name + "/" + part.path;
    if (auto made = os::make_private_folder(path.substr(0, path.rfind('/'))); !made)
      return std::unexpected(made.error());
    if (auto written = os::write_atomic(path, redacted(redactor, part), 0600, false); !written)
      return std::unexpected(written.error());
  }
  const std::string archive = scratch.path() + "/report.tar.gz";
  net::ProcessSpec spec;
  spec.argv = {"tar", "-czf", archive, "--owner=0", "--group=0", "--numeric-owner", "-C", scratch.path(), name};
  const BootTime deadline = context.loop.after(60s);
  auto done = net::run_blocking(context.loop, net::run_process(context.loop, std::move(spec), deadline), deadline + 1s);
  if (!done) return std::unexpected(done.error());
  if (!done->status.success()) return fail(Errc::unavailable, "tar " + done->status.describe() + ": " + done->output);
  return os::read_file(archive, kMostOfAReport);
}

}  // namespace

Outcome<WrittenReport> write_report(Context& context, const ReportOptions& options, const RenderViews& render) {
  const auto found = deploy::find_deployment(context, options.target);
  if (!found) return std::unexpected(found.error());
  const Deployment& deployment = **found;
  const Target& target = deployment.target();
  std::vector<Part> parts;
  doctor::Redactor redactor;
  {
    const os::ActAs act(deployment.identity());
    Rest rest(context.loop, target.credentials, target.tls);
    const Duration timeout = diagnosis_timeout(options.timeout_s);
    learn_environment(redactor);  // before libpq's variables are forgotten
    const Examination seen = examine(context, rest, deployment, timeout);
    parts = render(deployment, seen);
    add_states(context, rest, seen, parts);
    add_files(deployment, parts);
    learn_secrets(target, seen, parts, redactor);
  }
  const std::string time = format_utc(context.loop.wall_now());
  const std::string name =
      fmt::format("pgdba-{}-{}{}", as_file_name(target.name.empty() ? "cluster" : target.name), time.substr(0, 10),
                  time.substr(10, 3) + time.substr(14, 2) + time.substr(17, 2));
  auto packed = pack(context, name, parts, redactor);
  if (!packed) return std::unexpected(as_failure(packed.error()));
  const std::string file = options.file.empty() ? name + ".tar.gz" : options.file;
  if (auto written = os::write_atomic(os::absolute(file), *packed); !written)
    return std::unexpected(as_failure(written.error(), "pgdba report --output FILE"));
  return WrittenReport{file, parts.size(), packed->size()};
}

}  // namespace pgdba::ops
