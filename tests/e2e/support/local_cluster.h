// A cluster started by deploy/local/up.sh, in a temporary directory and on free ports. The script
// runs unmodified, but its install and build steps are stubbed out.
//
// Not thread-safe. The destructor stops the cluster.
#ifndef SYNOD_TESTS_E2E_SUPPORT_LOCAL_CLUSTER_H_
#define SYNOD_TESTS_E2E_SUPPORT_LOCAL_CLUSTER_H_

#include <string>

#include "absl/time/time.h"
#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {

class LocalCluster {
 public:
  // Starts the cluster. If `tls` is true, all ports use TLS. Fails the test if the cluster does not
  // start. `shards` includes the root.
  explicit LocalCluster(bool tls, int shards = 1);
  ~LocalCluster();

  // Returns the client port of `node` (numbered from 1), or the balancer's port if `node` is 0.
  int port(int node = 0) const { return node * 10'000 + base_port_; }
  std::string endpoint(int node = 0) const;
  // Returns the path of the temporary CA certificate, or an empty string if TLS is disabled.
  std::string ca_file() const;

  // Runs a bash command in the cluster's directory, which contains deploy/local and build/local.
  testing::ProcessResult Run(const std::string& command_line) const;

 private:
  const bool use_tls_;
  const testing::TempDir directory_;
  const int base_port_;
};

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_SUPPORT_LOCAL_CLUSTER_H_
