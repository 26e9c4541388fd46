#include "agent/upgrade/files_route.h"

#include <fcntl.h>
#include <unistd.h>

#include "os/files.h"
#include "wire/upgrade_jobs.h"

namespace pgdba::agent {

namespace {

Result<std::string> read_upgrade_ranges(const std::string& directory, const std::string& request) {
  const auto ranges = wire::decode_text<std::vector<wire::jobs::FileRange>>(request);
  if (!ranges) return std::unexpected(ranges.error());
  std::string out;
  for (const auto& [path, offset, length] : *ranges) {
    const bool served = path == "manifest" || (path.starts_with("data/") && path.find("..") == std::string::npos);
    if (!served || length > wire::kUpgradeFileBytes - out.size()) return fail(Errc::invalid, "invalid range");
    const os::Fd file(::open((directory + path).c_str(), O_RDONLY | O_CLOEXEC | O_NOFOLLOW));
    if (!file || ::lseek(file.get(), static_cast<off_t>(offset), SEEK_SET) < 0 ||
        !os::read_up_to(file, out.size() + length, out))
      return os::fail_errno(Errc::unavailable, path);
  }
  return out;
}

}  // namespace

Task<net::Response> answer_upgrade_files(net::Loop& loop, const net::Request& request, const model::Upgrade* record,
                                         const pg::Layout& layout) {
  net::Response response;
  if (record == nullptr || record->phase != model::Upgrade::Phase::converting || record->token.empty() ||
      !net::basic_auth_matches(request, "upgrade", Secret(record->token))) {
    response.status = 403;
    response.body = "no upgrade with this token is in progress";
    co_return response;
  }
  const std::function<Result<std::string>()> read =
      std::bind_front(read_upgrade_ranges, layout.in_state("upgrade/"), request.body);
  auto bytes = co_await loop.offload(read);
  response.status = bytes ? 200 : 400;
  response.body = std::move(bytes ? *bytes : bytes.error().text);
  co_return response;
}

}  // namespace pgdba::agent
