// Linearizable reads of one event loop: those that arrive in one turn of it ask the cluster
// together, and go on together on the loop when it has answered. So the hand-offs between threads
// are paid once for many reads, and their answers leave in one write.
//
// Thread-safety: none; the event loop owns it. It is not deleted while a read waits.
#ifndef SYNOD_SERVICES_API_CORE_READ_GATE_H_
#define SYNOD_SERVICES_API_CORE_READ_GATE_H_

#include <cstdint>
#include <memory>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/time/time.h"
#include "common/base/client_id.h"
#include "common/base/fair_share.h"
#include "common/net/event_loop.h"
#include "services/api/backend.h"
#include "services/group/requests/outcome.h"

namespace synod::api {

class ReadGate final : public EventLoop::Handler {
 public:
  // Runs on the loop.
  using Done = absl::AnyInvocable<void(group::Failure)>;

  // Limits on the waiting reads. The first ones are not charged to a client, which saves time.
  static constexpr size_t kMaxUnchargedReads = 4 << 10;
  static constexpr size_t kMaxChargedReads = 60 << 10;

  // Both outlive the gate.
  ReadGate(Backend* backend, EventLoop* loop) : backend_(backend), loop_(loop) {}

  // `done` runs once the backend's view shows every write acknowledged anywhere before this call,
  // or with a failure: soon after `deadline` (the backend's clock), or at once with kOverloaded if
  // `client` has used up its share of the waiting reads.
  void Await(const ClientId& client, absl::Duration deadline, Done done);

  void OnFlush() override;

 private:
  struct Read {
    absl::Duration deadline;
    Done done;
    std::unique_ptr<ClientId> charged;  // The client whose share the read uses, if any.
  };
  using Batch = std::vector<Read>;

  void SendBatch(std::shared_ptr<Batch> batch);
  void OnBatchDone(std::shared_ptr<Batch> batch, group::Failure failure);

  Backend* const backend_;
  EventLoop* const loop_;
  Batch arrived_;  // in this turn
  size_t uncharged_ = 0;
  FairShare charged_{kMaxChargedReads};
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CORE_READ_GATE_H_
