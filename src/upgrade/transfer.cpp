#include "upgrade/transfer.h"

#include <fmt/format.h>

#include <fstream>

#include "wire/upgrade_json.h"

namespace pgdba::upgrade {

namespace {

constexpr size_t kRangesPerRequest = 2000;

}  // namespace

Result<void> check_source_reachable(Job& job) {
  return Transfer::open(job, job.inputs.leader_url, {}).and_then([](Transfer transfer) {
    return transfer.send("/liveness", {}).transform([](const net::Response&) {});
  });
}

Transfer::Transfer(Job& job, net::Url url, Secret token, std::shared_ptr<net::TlsContext> tls)
    : job_(job),
      url_(std::move(url)),
      token_(std::move(token)),
      client_(std::make_unique<net::HttpClient>(job.runner.loop(), std::move(tls))) {}

Result<Transfer> Transfer::open(Job& job, const std::string& source_url, const Secret& token) {
  auto url = net::parse_url(source_url);
  if (!url) return std::unexpected(url.error());
  if (!url->tls) return Transfer(job, *url, token, nullptr);
  const jobs::ClientTls& given = job.inputs.tls;
  net::TlsClientOptions options;
  options.ca_file = given.cacert;
  options.cert_file = given.certfile;
  options.key_file = given.keyfile;
  options.key_password = given.keyfile_password;
  options.verify = !given.insecure;
  return net::TlsContext::client(options).transform([&](const auto& tls) { return Transfer(job, *url, token, tls); });
}

Result<net::Response> Transfer::send(std::string_view path, net::Request request) {
  net::Loop& loop = job_.runner.loop();
  url_.target = path;
  auto response = net::run_blocking(loop, client_->request(url_, std::move(request), loop.after(30s)), loop.after(31s));
  if (!response)
    return std::unexpected(
        std::move(response.error()).context("could not reach the primary's agent at " + url_.origin()));
  return response;
}

Result<std::string> Transfer::fetch(const std::vector<Range>& ranges) {
  net::Request request;
  request.method = "POST";
  request.headers.emplace_back("Authorization", net::basic_auth("upgrade", token_));
  request.body = wire::format_json_value(wire::encode(ranges), JsonStyle::compact);
  auto response = send(wire::kUpgradeFilesPath, std::move(request));
  if (!response) return std::unexpected(response.error());
  if (response->status != 200)
    return fail(Errc::unavailable, "could not fetch files from the primary: " + response->body);
  return std::move(response->body);
}

Result<std::vector<ManifestEntry>> Transfer::fetch_manifest() {
  for (std::string text;;) {
    const auto part = fetch({{kManifest, text.size(), wire::kUpgradeFileBytes}});
    if (!part) return std::unexpected(part.error());
    text += *part;
    if (part->size() < wire::kUpgradeFileBytes) return parse_manifest(text);
  }
}

Result<void> Transfer::copy(const ManifestEntry& file) {
  for (uint64_t offset = 0;;) {
    const uint64_t length = std::min(file.size - offset, wire::kUpgradeFileBytes - batch_bytes_);
    batch_.push_back({"data/" + file.path, offset, length});
    batch_bytes_ += length;
    offset += length;
    if (batch_bytes_ == wire::kUpgradeFileBytes || batch_.size() == kRangesPerRequest) {
      if (auto flushed = flush(); !flushed) return flushed;
    }
    if (offset == file.size) return {};
  }
}

Result<void> Transfer::flush() {
  const auto bytes = fetch(batch_);
  if (!bytes) return std::unexpected(bytes.error());
  if (bytes->size() != std::exchange(batch_bytes_, 0))
    return fail(Errc::invalid, "a file changed on the primary during the transfer");
  const Workspace work(job_.layout);
  std::string_view rest = *bytes;
  for (const Range& range : std::exchange(batch_, {})) {
    std::ofstream file(work.file(range.path), std::ios::binary | std::ios::app);
    file << rest.substr(0, range.length);
    file.close();
    if (!file) return os::fail_errno(Errc::unavailable, "could not write " + work.file(range.path));
    rest.remove_prefix(range.length);
  }
  return {};
}

}  // namespace pgdba::upgrade
