// A client with leases: it is granted one, puts a key with it or waits for a lock, renews it for a
// while, often in the last moment, and forgets it. Its writes go into the history, what it hears of
// renewals into the book. It often revokes an expiring lease and grants the same ID again.
#ifndef SYNOD_TESTS_SIM_CLIENTS_LEASE_HOLDER_H_
#define SYNOD_TESTS_SIM_CLIENTS_LEASE_HOLDER_H_

#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

#include "common/base/random.h"
#include "tests/sim/checks/lease_checker.h"
#include "tests/sim/clients/history.h"
#include "tests/sim/node/node.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

class LeaseHolder {
 public:
  // All outlive it.
  struct Deps {
    const std::vector<std::unique_ptr<Node>>& nodes;
    History& history;
    LeaseChecker& lease_checker;
  };

  LeaseHolder(World& world, const Deps& deps, int number, Random random)
      : world_(world), deps_(deps), number_(number), random_(random) {}

  void Start() { Grant(); }
  // Asks for nothing more; its leases end.
  void Stop() { active_ = false; }

 private:
  void Grant();
  void ReuseId();
  void OnGranted(const WriteReply& reply);
  void Put();
  void RequestLock();
  void RenewLater();
  void Renew();

  using OnReply = std::function<void(const WriteReply&)>;
  // Adds the write to the history and sends it. `then` runs if there is a reply.
  void Send(Node& node, kv::Request request, OnReply on_reply);
  // Like Send(), but starts over with a new lease if the reply is late.
  void Write(Node& node, kv::Request request, OnReply on_reply);
  Node& RandomNode() { return *deps_.nodes[random_.Below(deps_.nodes.size())]; }
  // Runs if nothing else has been begun meanwhile.
  void After(absl::Duration delay, std::function<void()> action);

  World& world_;
  const Deps deps_;
  const int number_;
  Random random_;
  bool active_ = true;
  uint64_t step_ = 0;  // rises with each thing that it begins
  int64_t lease_ = 0;
  int64_t grant_ = 0;
  int64_t ttl_ = 0;
  const api::Candidates lock_{"lock"};
  kv::Revision lock_revision_ = 0;  // the line for that lock; zero: it does not wait
  absl::Duration renewed_;
  int renewals_left_ = 0;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CLIENTS_LEASE_HOLDER_H_
