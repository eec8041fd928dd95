// A single-member etcd server that tests use as a reference implementation.
//
// Not thread-safe. The destructor kills the process.
#ifndef SYNOD_TESTS_E2E_SUPPORT_ETCD_H_
#define SYNOD_TESTS_E2E_SUPPORT_ETCD_H_

#include <memory>
#include <ostream>
#include <string>
#include <vector>

#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {

// The binaries of one etcd release. A path is empty if the binary is not installed.
struct EtcdRelease {
  std::string name;
  std::string etcd;
  std::string etcdctl;
  bool is_older_than_v3_6 = false;
};
EtcdRelease DebianEtcd();
EtcdRelease NewestEtcd();  // Built by tests/clients/install.sh if Go is installed.

inline void PrintTo(const EtcdRelease& release, std::ostream* out) {
  *out << release.name;
}

struct EtcdOptions {
  std::string program = {};  // Path of the etcd binary. Defaults to Debian's.
  // Optional command that creates the data directory, such as `etcdutl snapshot restore FILE`. The
  // flags for the data directory and the member identity are appended to the command.
  std::vector<std::string> restore_command = {};
  std::vector<std::string> flags = {};  // Additional command-line flags.
};

class Etcd {
 public:
  explicit Etcd(const EtcdOptions& options = {});

  // Waits until a linearizable read succeeds. Returns false after 30 seconds.
  bool AwaitServing() const;

  const std::string& address() const { return address_; }

 private:
  testing::TempDir directory_;
  std::string address_;
  std::unique_ptr<testing::Process> process_;
};

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_SUPPORT_ETCD_H_
