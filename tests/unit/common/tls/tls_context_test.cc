// Tests which certificates a handshake accepts. The expectations are those of Go's crypto/tls.
#include "common/tls/tls_context.h"

#include <gtest/gtest.h>
#include <openssl/ssl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <string>

#include "absl/strings/str_cat.h"
#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"

namespace synod {
namespace {

class TlsContextTest : public ::testing::Test {
 protected:
  TlsContextTest() { Issue("ca", "-addext basicConstraints=critical,CA:TRUE"); }

  TlsFiles Issue(const std::string& name, const std::string& options) const {
    const std::string line = absl::StrCat(
        "cd ", dir_.path(), " && openssl req -x509 -config /dev/null -newkey ec -noenc ",
        "-pkeyopt ec_paramgen_curve:P-256 -subj /CN=", name, " -keyout ", name, ".key -out ", name,
        ".crt ", name == "ca" ? "" : "-CA ca.crt -CAkey ca.key ", options);
    const auto result = testing::RunToCompletion({{"sh", "-c", line}}, absl::Seconds(60));
    EXPECT_EQ(result.exit_code, 0) << result.error;
    return {dir_ / (name + ".crt"), dir_ / (name + ".key"), dir_ / "ca.crt"};
  }

  bool Connects(const TlsFiles& client_files, const TlsFiles& server_files,
                const std::string& host) {
    int sockets[2];
    EXPECT_EQ(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, sockets), 0);
    const auto load = [&](TlsContext::Side side, const TlsFiles& files) {
      return TlsContext::Load(side, files, &clock_, &log_).value();
    };
    const TlsSession client =
        load(TlsContext::Side::kClient, client_files)->Connect(sockets[0], host);
    const TlsSession server = load(TlsContext::Side::kServer, server_files)->Accept(sockets[1]);
    bool is_connected = false;
    for (int flight = 0; flight < 4 && !is_connected; ++flight) {
      const bool is_client_done = SSL_do_handshake(client.get()) == 1;
      is_connected = SSL_do_handshake(server.get()) == 1 && is_client_done;
    }
    for (const int socket : sockets) close(socket);
    return is_connected;
  }

  const testing::TempDir dir_;
  const SystemClock clock_;
  Logger log_{{}, &clock_, [](absl::string_view) {}};
};

TEST_F(TlsContextTest, ChecksOnlyExtendedKeyUsage) {
  const auto with_usage = [&](const std::string& usage) {
    return Issue(usage.substr(0, 8),
                 "-addext subjectAltName=DNS:host -addext "
                 "keyUsage=keyEncipherment,dataEncipherment -addext extendedKeyUsage=" +
                     usage);
  };
  const TlsFiles server = with_usage("serverAuth");
  const TlsFiles client = with_usage("clientAuth");
  const TlsFiles any = with_usage("anyExtendedKeyUsage");
  EXPECT_TRUE(Connects(client, server, "host"));
  EXPECT_TRUE(Connects(any, any, "host"));
  EXPECT_FALSE(Connects(server, server, "host"));
  EXPECT_FALSE(Connects(client, client, "host"));
}

TEST_F(TlsContextTest, RejectsCertificateThatLeafHasSigned) {
  const TlsFiles leaf = Issue("leaf", "-addext subjectAltName=DNS:host");
  const TlsFiles forged = Issue("forged", "-CA leaf.crt -CAkey leaf.key");
  testing::WriteFile(forged.certificate,
                     testing::ReadFile(forged.certificate) + testing::ReadFile(leaf.certificate));
  EXPECT_TRUE(Connects(leaf, leaf, "host"));
  EXPECT_FALSE(Connects(forged, leaf, "host"));
}

TEST_F(TlsContextTest, MatchesHostsAgainstAlternativeNames) {
  const TlsFiles named =
      Issue("named", "-addext 'subjectAltName=DNS:a.example,DNS:*.b.example,DNS:c*.d.example'");
  EXPECT_TRUE(Connects(named, named, "a.example."));
  EXPECT_TRUE(Connects(named, named, "X.b.example."));
  EXPECT_FALSE(Connects(named, named, "cc.d.example"));
  // Otherwise, a user whose name is that of a host could act as that host.
  EXPECT_FALSE(Connects(named, Issue("host", ""), "host"));
}

}  // namespace
}  // namespace synod
