// The cluster that deploy/local/up.sh starts, as it does for everybody but for its steps of
// installing and building: in a directory of its own, at ports that are free.
//
// Not thread-safe. The cluster ends with the object.
#ifndef SYNOD_TESTS_E2E_SUPPORT_LOCAL_CLUSTER_H_
#define SYNOD_TESTS_E2E_SUPPORT_LOCAL_CLUSTER_H_

#include <string>

#include "absl/time/time.h"
#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {

class LocalCluster {
 public:
  // With TLS on every port or on none. The test fails if the cluster does not start.
  explicit LocalCluster(bool tls);
  ~LocalCluster();

  // The front door's (node 0), or that of a node's client port.
  int port(int node = 0) const { return node * 10'000 + port_; }
  std::string endpoint(int node = 0) const;
  // The file of the throw-away authority; empty without TLS.
  std::string ca_file() const;

  // A command line of bash, in the cluster's directory: deploy/local and build/local are there.
  testing::ProcessResult Run(const std::string& line) const;

 private:
  const bool tls_;
  const testing::TempDir directory_;
  const int port_;
};

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_SUPPORT_LOCAL_CLUSTER_H_
