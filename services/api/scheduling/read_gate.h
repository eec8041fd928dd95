// Gates that hold calls back until a linearizable read shows that the local state is up to date.
#ifndef SYNOD_SERVICES_API_SCHEDULING_READ_GATE_H_
#define SYNOD_SERVICES_API_SCHEDULING_READ_GATE_H_

#include <atomic>
#include <cstdint>
#include <memory>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "common/limits/client_id.h"
#include "common/limits/fair_share.h"
#include "common/net/event_loop.h"
#include "services/replication/group/requests/outcome.h"
#include "services/replication/interface/backend.h"

namespace synod::api {

// Batches the linearizable reads of one event loop. Reads that arrive in the same loop iteration
// share one call to Backend::AwaitReadable() and resume together on the loop. Batching amortizes
// the cost of switching threads and allows the responses to be sent in a single socket write.
//
// Thread safety: not thread-safe. Owned by the event loop. Must not be destroyed while reads are
// pending.
class ReadGate final : public EventLoop::Handler {
 public:
  // Runs on the event loop.
  using Callback = absl::AnyInvocable<void(group::Failure)>;

  // Limits on pending reads. To avoid the cost of accounting, the first kMaxUnchargedReads reads
  // are not attributed to a client. Each further read is charged to (counted against) its client.
  // The kMaxChargedReads limit is divided fairly among the clients.
  static constexpr size_t kMaxUnchargedReads = 4 << 10;
  static constexpr size_t kMaxChargedReads = 60 << 10;

  // `backend` and `loop` must outlive the gate.
  ReadGate(cluster::Backend* backend, EventLoop* loop, size_t max_charged_reads = kMaxChargedReads)
      : backend_(backend), loop_(loop), charged_reads_(max_charged_reads) {}

  // Runs `done` once the backend's view reflects every write that any member has acknowledged so
  // far. If the view is not ready by `deadline` (on the backend's clock), `done` receives a failure
  // shortly afterward. If `client` has too many pending reads, `done` immediately receives
  // kOverloaded.
  void Await(const ClientId& client, MonotonicTime deadline, Callback done);

  void OnFlush() override;

  // Returns the read round (see group::Timeline) of the read whose callback is running, or 0 if
  // that read was rejected.
  uint64_t completing_round() const { return completing_round_; }

 private:
  struct Read {
    MonotonicTime deadline;
    Callback done;
    std::unique_ptr<ClientId> charged_client;  // Null if the read is not charged to a client.
  };
  struct Batch {
    std::vector<Read> reads;
    uint64_t round = 0;
  };

  void SendBatch(std::shared_ptr<Batch> batch);
  void OnBatchDone(std::shared_ptr<Batch> batch, group::Failure failure);

  cluster::Backend* const backend_;
  EventLoop* const loop_;
  uint64_t completing_round_ = 0;
  std::vector<Read> next_batch_;  // Reads that arrived in the current loop iteration.
  size_t uncharged_read_count_ = 0;
  FairShare charged_reads_;
};

// A gate that opens when the first linearizable read after startup succeeds. It never closes again.
//
// While the gate is closed, the local state may be empty or arbitrarily stale. In particular, the
// state may show authentication as disabled even though the cluster has enabled it. A member
// of a sharded cluster must also have compared its state with the other shards.
//
// Thread safety: all methods may be called from any thread.
class StartupGate {
 public:
  bool is_open() const { return state_->open.load(std::memory_order_acquire); }

  // Records that a linearizable read has succeeded. Returns whether the gate is open now.
  bool TryOpen(cluster::Backend& backend);
  void Open() { state_->open.store(true, std::memory_order_release); }

  // Starts a linearizable read that opens the gate if it succeeds. Does nothing if the gate is
  // already open or the previous read is still pending. The read may outlive the gate.
  void Probe(cluster::Backend& backend, absl::Duration timeout);

 private:
  struct State {
    std::atomic<bool> open{false};
    std::atomic<bool> probing{false};
  };

  const std::shared_ptr<State> state_ = std::make_shared<State>();
};

// Returns the error for calls that are rejected while the gate is closed.
absl::Status StillStartingError();

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_SCHEDULING_READ_GATE_H_
