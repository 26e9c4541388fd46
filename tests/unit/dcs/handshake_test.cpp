// How many TLS handshakes an etcd receives while it does not respond.
#include <arpa/inet.h>
#include <gtest/gtest.h>
#include <sys/socket.h>
#include <unistd.h>

#include "dcs/calls.h"

namespace pgdba::dcs {
namespace {

Task<void> connect_repeatedly(Calls::Self calls, BootTime end) {
  while (calls->loop.now() < end) {
    const auto connection = co_await Calls::connect(calls, 0, calls->loop.after(50ms));
    EXPECT_FALSE(connection);
  }
}

TEST(Handshake, RequestsShareOneAttemptAndItsTimeoutGrows) {
  // The kernel accepts the connections, as it does for a suspended etcd.
  const int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t length = sizeof address;
  ASSERT_EQ(bind(listener, reinterpret_cast<sockaddr*>(&address), length), 0);
  ASSERT_EQ(listen(listener, 512), 0);
  ASSERT_EQ(getsockname(listener, reinterpret_cast<sockaddr*>(&address), &length), 0);

  net::Loop loop;
  const net::Url url = net::parse_url("https://127.0.0.1:" + std::to_string(ntohs(address.sin_port))).value();
  const auto calls = std::make_shared<Calls>(loop, EtcdOptions{}, std::vector{url}, net::TlsClient::make({}).value());
  std::vector<Task<void>> callers;
  while (callers.size() < 4) callers.push_back(connect_repeatedly(calls, loop.after(2500ms)));
  ASSERT_TRUE(loop.run_blocking(loop.all(std::move(callers)), loop.after(30s)));

  int handshakes = 0;
  for (int each = 0; (each = accept4(listener, nullptr, nullptr, SOCK_CLOEXEC)) >= 0; ++handshakes) close(each);
  close(listener);
  EXPECT_GE(handshakes, 1);
  EXPECT_LE(handshakes, 2);
}

}  // namespace
}  // namespace pgdba::dcs
