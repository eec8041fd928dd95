// Decides when expensive writes are proposed, so that the applier's time is divided among clients.
//
// The log is applied in order, so a write waits for everything that was proposed before it.
// Fairness therefore has to be enforced before proposing:
//   1. A client's writes in flight cost at most kv::kMaxApplyCost together. A write of
//      unpredictable cost has that maximum, so a client has one of those in flight at a time.
//   2. All writes in flight cost at most four times as much. Waiting clients take turns
//      (FairQueue), so more connections or proxied names do not gain a principal more turns.
//   3. When a write takes longer to apply than any estimate stands for, its client pauses for three
//      times the excess. One client thus gets about a quarter of the applier through each member.
//
// The writes of one client start in the order in which they were added.
//
// Not thread-safe, and has no clock. WriteScheduler adds both.
#ifndef SYNOD_SERVICES_API_CORE_WRITE_QUEUE_H_
#define SYNOD_SERVICES_API_CORE_WRITE_QUEUE_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <vector>

#include "absl/time/time.h"
#include "common/base/client_id.h"
#include "common/base/fair_queue.h"
#include "common/base/fair_share.h"

namespace synod::api {

class WriteQueue {
 public:
  // Who pays for a write, and how much.
  struct Charge {
    ClientId client{};
    int64_t cost = 0;  // kv::EstimateApplyCost()
  };

  struct Write {
    Charge charge{};
    absl::Duration deadline{};  // monotonic
    // For the owner of the queue, which calls one of them.
    std::function<void()> start{};
    std::function<void()> expire{};
  };

  // `max_waiting` limits the writes that have not started. FairShare divides it among clients.
  explicit WriteQueue(size_t max_waiting) : slots_(max_waiting) {}

  // Returns false, and drops the write, if the client's share of the queue is full.
  bool Add(Write write, absl::Duration now);

  // Removes and returns the writes that may start. Finish() must be called for each of them.
  std::vector<Write> TakeReady(absl::Duration now);

  // Removes and returns the waiting writes whose deadline has passed. Also ends the pauses that are
  // over and forgets idle clients. Takes time proportional to the size of the queue.
  std::vector<Write> Poll(absl::Duration now);

  // Reports that a write is no longer in flight.
  void Finish(const Charge& charge, absl::Duration apply_time, absl::Duration now);

  // Returns true if no client has a write or a pause.
  bool empty() const { return accounts_.empty(); }

 private:
  struct Account {
    // Whether the limits of this account allow its first waiting write to start.
    bool CanStart(absl::Duration now) const;
    bool IsIdle(absl::Duration now) const {
      return waiting.empty() && !scheduled && cost_in_flight == 0 && paused_until <= now;
    }

    std::list<Write> waiting;
    int64_t cost_in_flight = 0;
    absl::Duration paused_until = -absl::InfiniteDuration();
    bool scheduled = false;  // It is in `turns_` or is `next_`.
  };

  // Queues a turn for the account if it has none and may start a write.
  void Schedule(Account& account, absl::Duration now);

  FairShare slots_;
  std::map<ClientId, Account> accounts_;
  FairQueue<Account*> run_queue_;
  Account* next_ = nullptr;  // Its turn has come, but the total in flight leaves no room yet.
  int64_t cost_in_flight_ = 0;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CORE_WRITE_QUEUE_H_
