#include "net/postgres_certificate.h"

#include "net/certificates.h"
#include "net/stream.h"

namespace pgdba::net {

Task<Result<std::string>> fetch_postgres_certificate(Loop& loop, std::string host, uint16_t port,
                                                     std::shared_ptr<TlsContext> tls, BootTime deadline) {
  static constexpr std::string_view kSslRequest{"\x00\x00\x00\x08\x04\xd2\x16\x2f", 8};
  Stream stream(loop);
  auto done = co_await stream.connect(host, port, deadline);
  if (done) done = co_await stream.write_all(kSslRequest, deadline);
  if (!done) co_return std::unexpected(done.error());
  char reply = 0;
  const auto size = co_await stream.read_some(&reply, 1, deadline);
  if (!size) co_return std::unexpected(size.error());
  if (reply != 'S') co_return fail(Errc::unavailable, "the server does not accept TLS connections");
  done = co_await stream.tls_client(std::move(tls), std::move(host), deadline);
  if (!done) co_return std::unexpected(done.error());
  co_return certificate_text(stream.peer_certificate());
}

}  // namespace pgdba::net
