// A single real etcd to compare with.
//
// Not thread-safe. Ends with the object.
#ifndef SYNOD_TESTS_E2E_SUPPORT_ETCD_H_
#define SYNOD_TESTS_E2E_SUPPORT_ETCD_H_

#include <memory>
#include <ostream>
#include <string>
#include <vector>

#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {

// The programs of one release; empty where they are missing.
struct EtcdRelease {
  std::string name;
  std::string etcd;
  std::string etcdctl;
  bool before_36 = false;
};
EtcdRelease DebianEtcd();
EtcdRelease NewestEtcd();  // which tests/clients/install.sh builds where Go is

inline void PrintTo(const EtcdRelease& release, std::ostream* out) {
  *out << release.name;
}

struct EtcdOptions {
  std::string program = {};  // empty: Debian's
  // Makes the data directory first, given the flags that say which and whose: such as etcdutl
  // snapshot restore FILE.
  std::vector<std::string> restore = {};
  std::vector<std::string> flags = {};  // on top of its addresses
};

class Etcd {
 public:
  explicit Etcd(const EtcdOptions& options = {});

  // False after half a minute without an answer.
  bool AwaitServing() const;

  const std::string& address() const { return address_; }

 private:
  testing::TempDir directory_;
  std::string address_;
  std::unique_ptr<testing::Process> process_;
};

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_SUPPORT_ETCD_H_
