#include "common/net/socket.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <poll.h>
#include <unistd.h>

#include <fstream>

#include "absl/strings/str_cat.h"

namespace synod {
namespace {

// Connects to `listener` at `address`. Returns the client's address as the server sees it.
std::string AcceptedAddress(int listener, const SocketAddress& address) {
  const absl::StatusOr<int> client = StartConnect(address);
  if (!client.ok()) return client.status().ToString();
  pollfd readable{.fd = listener, .events = POLLIN, .revents = 0};
  poll(&readable, 1, /*timeout=*/10'000);
  const int accepted = accept4(listener, nullptr, nullptr, SOCK_CLOEXEC);
  const std::string peer = PeerAddress(accepted);
  close(accepted);
  close(*client);
  return peer;
}

std::string AcceptedAddressFrom(absl::string_view host, int listener) {
  const auto addresses = Resolve(absl::StrCat(host, ":", LocalPort(listener)), true);
  return AcceptedAddress(listener, addresses.value().front());
}

TEST(SocketTest, WildcardListenerReportsIpv4ClientsAsIpv4) {
  for (const char* address : {"0.0.0.0:0", "[::]:0"}) {
    const int listener = ListenAll(address, 1).value().front();
    EXPECT_THAT(AcceptedAddressFrom("127.0.0.1", listener), ::testing::StartsWith("127.0.0.1:"));
    close(listener);
  }
}

TEST(SocketTest, Ipv4WildcardListenerAcceptsIpv6) {
  const auto probe = ListenAll("[::1]:0", 1);
  if (!probe.ok()) GTEST_SKIP() << "this machine has no IPv6 loopback address";
  close(probe->front());
  const int listener = ListenAll("0.0.0.0:0", 1).value().front();
  EXPECT_THAT(AcceptedAddressFrom("[::1]", listener), ::testing::StartsWith("[::1]:"));
  close(listener);
}

TEST(SocketTest, UnixListenerReplacesOnlyStaleSocket) {
  const std::string path = absl::StrCat(::testing::TempDir(), "socket_test_", getpid());
  const int first = ListenUnix(path).value();
  EXPECT_EQ(AcceptedAddress(first, UnixSocketAddress(path)), "unix:0");
  EXPECT_TRUE(absl::IsFailedPrecondition(ListenUnix(path).status())) << "the socket is in use";
  close(first);
  close(ListenUnix(path).value());
  unlink(path.c_str());

  std::ofstream(path) << "data";
  EXPECT_TRUE(absl::IsFailedPrecondition(ListenUnix(path).status()));
  EXPECT_EQ(unlink(path.c_str()), 0) << "the regular file must still exist";
}

}  // namespace
}  // namespace synod
