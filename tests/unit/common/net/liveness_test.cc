#include "common/net/liveness.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include "common/net/socket.h"

namespace synod {
namespace {

TEST(LivenessTest, OnlyRefusedConnectionShowsThatServerHasStopped) {
  const int listener = ListenAll("127.0.0.1:0", 1).value().front();
  const HostPort server{"127.0.0.1", LocalPort(listener)};
  EXPECT_EQ(ProbeLiveness(server).get(), Liveness::kRunning);
  close(listener);
  EXPECT_EQ(ProbeLiveness(server).get(), Liveness::kStopped);
  // TCP has no route to a broadcast address, so the attempt fails without sending anything.
  EXPECT_EQ(ProbeLiveness({"255.255.255.255", server.port}).get(), Liveness::kUnknown);
}

}  // namespace
}  // namespace synod
