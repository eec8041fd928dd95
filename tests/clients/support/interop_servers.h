// Starts the servers for gRPC's interoperability tests. Synod's gRPC server provides
// grpc.testing.TestService on a plaintext port and on a TLS port. Each port also has a balancer in
// front of it.
#ifndef SYNOD_TESTS_CLIENTS_SUPPORT_INTEROP_SERVERS_H_
#define SYNOD_TESTS_CLIENTS_SUPPORT_INTEROP_SERVERS_H_

#include <memory>
#include <string>
#include <vector>

#include "common/base/clock.h"
#include "common/grpc/service.h"
#include "common/http/server/server.h"
#include "common/log/logger.h"
#include "tests/clients/support/clients.h"
#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"

namespace synod::clients {

// Returns the standard names of the interoperability test cases.
const Argv& InteropCases();

class InteropServers {
 public:
  struct Target {
    int port;  // Port on the loopback interface.
    bool tls;
  };

  // Starts the servers. Fails the test if any of them does not start.
  InteropServers();

  const std::vector<Target>& targets() const { return targets_; }
  // Returns the path of the CA certificate that signed the server certificate.
  std::string ca_file() const { return directory_ / "ca.crt"; }

 private:
  void StartServer();
  void StartBalancer(Target backend);
  std::string certificate() const { return directory_ / "server.crt"; }
  std::string key() const { return directory_ / "server.key"; }

  const testing::TempDir directory_;
  const SystemClock clock_;
  Logger log_;
  const GrpcMethods methods_;
  const GrpcServerLimits limits_;
  std::unique_ptr<HttpServer> server_;
  std::vector<std::unique_ptr<testing::Process>> balancers_;
  std::vector<Target> targets_;
};

}  // namespace synod::clients

#endif  // SYNOD_TESTS_CLIENTS_SUPPORT_INTEROP_SERVERS_H_
