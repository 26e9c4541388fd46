#include "deploy/server/etcd/etcd_files.h"

#include <algorithm>
#include <filesystem>

#include "base/text.h"
#include "deploy/server/node_common.h"
#include "os/durable.h"

namespace pgdba::deploy {

namespace {

// Takes the settings `names` from the generated configuration, and all others from the existing file.
Result<void> update_etcd_config(const NodeFile& node, const EtcdStart& start, const std::vector<std::string>& names) {
  const std::string generated = etcd_text(node, start);
  if (!os::exists(node.etcd_yaml())) return os::write_atomic(node.etcd_yaml(), generated);
  const auto current = os::read_file(node.etcd_yaml());
  if (!current) return std::unexpected(current.error());
  const auto name_of = [](const std::string& line) { return line.substr(0, line.find(':')); };
  std::vector<std::string> lines = split(trim(*current), '\n');
  for (const std::string& line : split(generated, '\n')) {
    if (std::ranges::count(names, name_of(line)) == 0) continue;
    if (const auto old = std::ranges::find(lines, name_of(line), name_of); old != lines.end()) {
      *old = line;
    } else {
      lines.push_back(line);
    }
  }
  const std::string text = join(lines, "\n") + "\n";
  return text == *current ? Result<void>{} : os::write_atomic(node.etcd_yaml(), text);
}

}  // namespace

std::string etcd_peer_url(const Server& server) {
  return https(server.address, kEtcdPeerPort);
}

std::string own_etcd_member(const NodeFile& node) {
  return node.self.name + "=" + etcd_peer_url(node.self);
}

std::string etcd_wal_directory(const NodeFile& node) {
  return node.in_state("etcd/member/wal");
}

bool has_etcd_wal(const NodeFile& node) {
  int error = 0;
  const auto names = os::list_folder(etcd_wal_directory(node), &error);
  if (error != 0 && error != ENOENT && error != ENOTDIR) return true;  // unreadable data is not lost data
  return std::ranges::any_of(names, [](const std::string& name) { return name.ends_with(".wal"); });
}

Result<void> write_etcd_bootstrap(const NodeFile& node, const EtcdStart& start) {
  return update_etcd_config(node, start, {"initial-cluster", "initial-cluster-token", "initial-cluster-state"});
}

Result<void> write_etcd_urls(const NodeFile& node) {
  return update_etcd_config(node, {own_etcd_member(node), true},
                            {"listen-client-urls", "advertise-client-urls", "listen-peer-urls",
                             "initial-advertise-peer-urls", "initial-cluster"});
}

Result<void> disable_etcd_bootstrap(const NodeFile& node) {
  if (!node.self.etcd || etcd_rebuild_running(node)) return {};
  if (half_made(node) && !has_etcd_wal(node)) return {};
  if (node.servers.size() == 1 && os::exists(node.etcd_yaml())) return {};
  // An existing cluster without peers cannot be joined.
  return write_etcd_bootstrap(node, {own_etcd_member(node), true});
}

Result<std::string> move_etcd_data_aside(const NodeFile& node, WallTime now) {
  const std::string suffix = ".before-" + format_utc(now);
  const std::string directory = node.in_state("etcd");
  const std::string member = directory + "/member";
  std::error_code error;
  // A symbolic link or a mount point for a separate disk stays in place.
  if (!std::filesystem::is_symlink(directory, error) && os::rename_durably(directory, directory + suffix))
    return directory + suffix;
  if (!os::exists(member)) return std::string();
  return os::rename_durably(member, member + suffix).transform([&] { return member + suffix; });
}

Result<os::FileLock> lock_etcd_rebuild(const NodeFile& node, Duration timeout) {
  return os::FileLock::take(node.in_directory("rebuild.lock"), timeout);
}

bool etcd_rebuild_running(const NodeFile& node) {
  return os::exists(node.in_directory("rebuild.lock")) && !lock_etcd_rebuild(node, 100ms);
}

}  // namespace pgdba::deploy
