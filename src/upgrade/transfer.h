// Reads files in the primary's workspace through its agent (agent/upgrade/files_route.h).
#pragma once

#include "net/http_client.h"
#include "upgrade/jobs.h"
#include "upgrade/manifest.h"

namespace pgdba::upgrade {

Result<void> check_source_reachable(Job& job);

class Transfer {
 public:
  static Result<Transfer> open(Job& job, const std::string& source_url, const Secret& token);

  Result<std::vector<ManifestEntry>> fetch_manifest();
  // Copies a file to the same path in this member's new data directory. It is complete only after flush().
  Result<void> copy(const ManifestEntry& file);
  Result<void> flush();

  Result<net::Response> send(std::string_view path, net::Request request);

 private:
  using Range = jobs::FileRange;
  Transfer(Job& job, net::Url url, Secret token, std::shared_ptr<net::TlsContext> tls);
  Result<std::string> fetch(const std::vector<Range>& ranges);

  Job& job_;
  net::Url url_;
  Secret token_;
  std::unique_ptr<net::HttpClient> client_;
  std::vector<Range> batch_;
  uint64_t batch_bytes_ = 0;
};

}  // namespace pgdba::upgrade
