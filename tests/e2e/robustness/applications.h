// Clients that use a cluster as applications use etcd: they carry revisions and leases from one
// key, shard, connection and balancer to another. Each repeats one idiom, and fails the test as
// soon as a guarantee of docs/guarantees.md does not hold. A call may always fail.
//
// The clients run on their own threads. Only the thread that owns the object may call its methods.
#ifndef SYNOD_TESTS_E2E_ROBUSTNESS_APPLICATIONS_H_
#define SYNOD_TESTS_E2E_ROBUSTNESS_APPLICATIONS_H_

#include <atomic>
#include <cstdint>
#include <list>
#include <string>
#include <thread>
#include <vector>

#include "common/base/random.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/random_damage.h"

namespace synod::e2e {

struct ApplicationOptions {
  std::vector<Endpoint> balancers;
  // The clients write under all of these prefixes, which may be in different shards.
  std::vector<std::string> prefixes;
  bool use_json = false;
  uint64_t seed = 0;
};

// Odd while a fault is in effect. The clients then allow for the stated exceptions, because a
// balancer may restart and a shard may be unreachable.
using FaultEpoch = std::atomic<int>;

class Applications {
 public:
  // Starts the clients. With authentication, also creates a user, so the cluster must be healthy.
  Applications(const Cluster& root, ApplicationOptions options, const FaultEpoch& fault_epoch,
               ActionCounts& counts);
  // Stops the clients, and adds the number of their completed checks to the counts.
  ~Applications();

  // Deletes a key and undoes the deletion, while a client holds a lock under the same prefix.
  void UndoMistake(Random& random);

  // Waits until each client has completed one more check. The cluster must be healthy.
  void AwaitChecks() const;

 private:
  class Round;
  struct Idiom {
    Idiom(const char* idiom_name, bool (Round::*method)()) : name(idiom_name), check(method) {}

    const char* name;
    bool (Round::*check)();  // Returns false if a failed call prevented the check.
    std::atomic<int> check_count = 0;
  };

  void Repeat(Idiom& idiom, Random random);
  void AddReader() const;

  const Cluster& root_;
  const ApplicationOptions options_;
  const FaultEpoch& fault_epoch_;
  ActionCounts& counts_;
  std::list<Idiom> idioms_;
  std::atomic<bool> is_stopping_ = false;
  std::vector<std::thread> threads_;
};

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_ROBUSTNESS_APPLICATIONS_H_
