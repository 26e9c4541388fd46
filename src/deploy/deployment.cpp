#include "deploy/deployment.h"

#include "net/http.h"
#include "os/files.h"

namespace pgdba::deploy {

void LocalFiles::add_member(const std::string& member, const std::string& data_dir, const std::string& report_prefix) {
  data_dirs.push_back({member, data_dir});
  for (const char* name :
       {"postgresql.conf", "postgresql.base.conf", "postgresql.auto.conf", "pg_hba.conf", "pg_ident.conf"})
    configs.push_back({report_prefix + name, data_dir + "/" + name});
}

std::unique_ptr<client::WriteProbe> Deployment::start_write_probe(int first_major) const {
  const auto found = connections();
  if (!found || found->members.front().passfile.empty()) return nullptr;
  auto probe = std::make_unique<client::WriteProbe>(found->poolers, found->members, first_major);
  probe->wait_acknowledged(3, 1s);
  return probe;
}

std::vector<std::string> Deployment::rest_urls() const {
  const DnsNames names = dns_names();
  std::vector<std::string> out = target().endpoints();
  for (std::string& text : out) {
    auto url = net::parse_url(text);
    if (!url || !names.contains(url->host)) continue;
    url->host = names.at(url->host);
    text = url->origin();
  }
  return out;
}

Outcome<std::string> Deployment::resolve_repository(const std::string& directory) const {
  if (directory.starts_with('/')) return os::absolute(directory);
  return give_up(Exit::usage, "--repo must be an absolute path, because it refers to a directory on the members");
}

}  // namespace pgdba::deploy
