// A simulated client that uses leases. The client obtains a lease and either attaches a key to it
// or uses it to wait for a lock. It renews the lease several times, often just before expiry.
// Finally, the client either abandons the lease or revokes it around the time of expiry. After a
// revocation, the client requests a new lease with the same ID. Writes are recorded in the history,
// and lease events are reported to the LeaseChecker.
#ifndef SYNOD_TESTS_SIM_CLIENTS_LEASE_HOLDER_H_
#define SYNOD_TESTS_SIM_CLIENTS_LEASE_HOLDER_H_

#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

#include "common/base/monotonic_time.h"
#include "common/base/random.h"
#include "tests/sim/checks/history.h"
#include "tests/sim/checks/lease_checker.h"
#include "tests/sim/node/node.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

class LeaseHolder {
 public:
  // All references must outlive the lease holder.
  struct Deps {
    const std::vector<std::unique_ptr<Node>>& nodes;
    History& history;
    LeaseChecker& lease_checker;
  };

  LeaseHolder(World& world, const Deps& deps, int client_id, Random random)
      : world_(world), deps_(deps), client_id_(client_id), random_(random) {}

  void Start() { RequestNewLease(); }
  // Stops sending requests and lets the leases expire.
  void Stop() { active_ = false; }

 private:
  void RequestNewLease();
  void RevokeAndReuseLeaseId();
  void OnGranted(const WriteReply& reply);
  void AttachKey();
  void RequestLock();
  void ScheduleRenewal();
  void Renew();

  using WriteReplyCallback = std::function<void(const WriteReply&)>;
  // Adds the write to the history and sends it. `on_reply` runs if there is a reply.
  void Send(Node& node, kv::Request request, WriteReplyCallback on_reply);
  // Like Send(), but starts over with a new lease if the request times out.
  void SendWithTimeout(Node& node, kv::Request request, WriteReplyCallback on_reply);
  Node& RandomNode() { return *deps_.nodes[random_.Below(deps_.nodes.size())]; }
  // Runs `action` after `delay`. A later call to ScheduleStep() cancels the action.
  void ScheduleStep(absl::Duration delay, std::function<void()> action);

  World& world_;
  const Deps deps_;
  const int client_id_;
  Random random_;
  bool active_ = true;
  uint64_t step_ = 0;  // Incremented by ScheduleStep() to cancel the previous action.
  int64_t lease_id_ = 0;
  int64_t grant_id_ = 0;  // Distinguishes leases that reuse the same lease ID.
  int64_t ttl_seconds_ = 0;
  const api::CandidateRange lock_{"lock"};  // The keys of the lock's holder and waiters.
  kv::Revision lock_revision_ = 0;  // Revision of the client's lock key, or 0 if it has no key.
  MonotonicTime last_renewal_time_;
  int renewals_left_ = 0;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CLIENTS_LEASE_HOLDER_H_
