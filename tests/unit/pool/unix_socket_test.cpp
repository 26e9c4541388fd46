// A server connection that changes from TCP to the Unix socket.
#include "unit/pool/rig.h"

namespace pgdba::pool::testing {
namespace {

// The client of a role with CONNECTION LIMIT 1 was refused, because the backend of server 1 had not exited yet.
TEST(PoolUnixSocket, closed_connections_that_still_count_against_a_limit_cause_no_client_error) {
  Rig rig;
  rig.host.has_unix_socket = true;
  const std::string outputs = rig.run(R"(
    a! in
    1! up
    2! connected
    2: E(53300)
    3! connected
    3: E(53300)
    tick 0.3
  )");
  ASSERT_EQ(outputs.find("> a! closed"), std::string::npos) << outputs;
  EXPECT_NE(rig.run("4! up").find("Z(I)"), std::string::npos);
  rig.end();
}

}  // namespace
}  // namespace pgdba::pool::testing
