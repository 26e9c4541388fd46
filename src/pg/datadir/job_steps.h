// Private to pg/datadir/: the steps that the jobs of actions.h share.
#pragma once

#include <unistd.h>

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "os/durable.h"
#include "pg/actions.h"
#include "pg/datadir/elsewhere.h"

namespace pgdba::pg::jobs {

// A file that holds a secret and is removed with this object.
class SecretFile {
 public:
  explicit SecretFile(std::string path) : path_(std::move(path)) {}
  // Uses postgresql.pgpass if it is set. That file is not removed.
  SecretFile(const Settings& settings, std::string_view name)
      : path_(settings.pgpass.empty() ? settings.layout.in_run(name) : settings.pgpass),
        stays_(!settings.pgpass.empty()) {}
  ~SecretFile() {
    if (!stays_) ::unlink(path_.c_str());
  }
  SecretFile(const SecretFile&) = delete;
  SecretFile& operator=(const SecretFile&) = delete;
  Result<void> write(const std::string& text) const { return os::write_durably(path_, text); }
  const std::string& path() const { return path_; }

 private:
  std::string path_;
  bool stays_ = false;
};

void show(Progress* progress, std::string step);
Error with_output(std::string_view program, const net::ExitStatus& status, std::string_view output);
std::string given(const std::vector<std::string>& options, std::string_view name);  // empty: the option is absent
net::ProcessSpec job_process(const Layout& layout, std::vector<std::string> argv);
Task<Result<void>> run_job(net::Loop& loop, net::ProcessSpec spec, BootTime deadline);

Result<void> may_be_wiped(const Layout& layout);
Task<Result<void>> wipe_offloaded(Server& server, std::string why, BootTime deadline);
Task<Result<std::vector<std::string>>> take_folders(Server& server, std::vector<std::string> options,
                                                    std::vector<SourceTablespace> tablespaces, BootTime deadline);
Task<Result<void>> run_basebackup(Server& server, HostPort source, std::vector<std::string> options,
                                  bool has_tablespaces, Progress* progress, BootTime deadline);
Task<Result<void>> run_bootstrap_method(Server& server, BootstrapMethod method, Progress* progress, BootTime deadline);
// `own_directories`: the tablespace and WAL directories came from take_folders(), so a later wipe may empty them.
Task<Result<void>> make_durable(Server& server, std::shared_ptr<os::FileSystem> file_system, bool own_directories,
                                BootTime deadline);
Task<Result<void>> finish(Server& server, bool novote, BootTime deadline);

}  // namespace pgdba::pg::jobs
