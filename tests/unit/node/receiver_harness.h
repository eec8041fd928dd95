// Runs a cluster::SnapshotReceiver on a data directory, with a real applier, log writer and peer
// transport. The receiver and the log writer run on the test's thread, one step at a time, and the
// receiver's clock moves only when the test advances it. Only the network is asynchronous.
//
// Not thread-safe.
#ifndef SYNOD_TESTS_UNIT_NODE_RECEIVER_HARNESS_H_
#define SYNOD_TESTS_UNIT_NODE_RECEIVER_HARNESS_H_

#include <gtest/gtest.h>

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "common/base/steady_wait.h"
#include "services/node/datadir/data_dir.h"
#include "services/replication/cluster/snapshot/snapshot_receiver.h"
#include "services/replication/peers/peer_transport.h"
#include "services/replication/peers/transport_client.h"
#include "tests/support/await.h"
#include "tests/support/configuration_of.h"
#include "tests/support/manual_clock.h"
#include "tests/support/manual_workers.h"
#include "tests/support/null_telemetry.h"
#include "tests/unit/replication/group/group_harness.h"

namespace synod::node {

inline constexpr ClusterId kCluster(0xc1);
inline constexpr NodeId kSenderId(1);
inline constexpr NodeId kReceiverId(2);
inline const paxos::Configuration kMembers =
    testing::ConfigurationOf({kSenderId, kReceiverId, NodeId(3)});

// Maximum real time to wait for another thread.
inline constexpr absl::Duration kTransferTimeout = absl::Seconds(20);

inline datadir::DataDir::Options ReceiverDataDirOptions(const std::string& path,
                                                        storage::Env* env) {
  datadir::DataDir::Options options{path, kCluster, kReceiverId, kMembers,
                                    7};  // 7 is the ID of the log.
  options.env = env;
  options.log.segment_bytes = 16 << 10;
  options.log.spare_segments = 0;  // No background thread will modify files.
  return options;
}

inline peers::PeerTransportOptions TransportOptions(NodeId self) {
  peers::PeerTransportOptions options;
  options.cluster = kCluster;
  options.self = self;
  options.listen = {"127.0.0.1:0"};
  options.configuration_version = [] { return 1; };
  options.on_peer_metadata = [](NodeId, const cluster::PeerMetadata&) {};
  options.on_link_changed = [](NodeId, const absl::Status&) {};
  return options;
}

class ReceiverHarness {
 public:
  using Step = cluster::SnapshotReceiver::Step;

  // `data_dir` must outlive the harness. A fatal error fails the test.
  explicit ReceiverHarness(datadir::DataDir& data_dir)
      : group_(data_dir.state()),
        log_writer_({data_dir.log(), &telemetry().metrics, &telemetry().logger, &clock_},
                    log_workers_.New(group::WorkerKind::kLog),
                    {[](group::LogWriter::DeferredWork) {}, FailTest}) {
    StartTransport();
    auto worker = std::make_unique<SteppedWorker>(&clock_);
    worker_ = worker.get();
    const cluster::SnapshotReceiver::Deps deps{
        data_dir.state_storage(), data_dir.state(), &group_->applier(), &log_writer_, client_.get(),
        &telemetry().logger,      &clock_};
    const auto on_done = [this](const paxos::SnapshotFetch&, absl::StatusOr<Slot> result) {
      result_.emplace(std::move(result));
    };
    receiver_ = std::make_unique<cluster::SnapshotReceiver>(
        deps, std::move(worker), cluster::SnapshotReceiver::Callbacks{on_done, FailTest});
    log_writer_.Start();
    receiver_->Start();
  }

  // Stops the receiver at its current step, as a node does when it shuts down.
  ~ReceiverHarness() {
    receiver_->Stop();
    // The transport's thread may still be waking the receiver.
    client_.reset();
    transport_.reset();
  }

  // Connects to the sender at `url`. Returns false on timeout.
  bool Connect(const Url& url) {
    transport_->SetPeers({{kSenderId, {url}}}, 1);
    return connected_.WaitWithTimeout(kTransferTimeout);
  }

  // Requests a snapshot from the sender, but does not run the receiver.
  void StartFetch(Slot min_slot = Slot(1)) {
    result_.reset();
    receiver_->Fetch({kSenderId, min_slot});
  }

  // Runs the current fetch to completion and returns its result.
  absl::StatusOr<Slot> FinishFetch() {
    if (RunUntil([this] { return is_finished(); })) return *result_;
    ADD_FAILURE() << "the fetch is stuck in step " << static_cast<int>(step());
    return absl::UnknownError("the fetch did not finish");
  }

  absl::StatusOr<Slot> Fetch(Slot min_slot = Slot(1)) {
    StartFetch(min_slot);
    return FinishFetch();
  }

  // Runs the receiver until `condition` holds, waiting for the sender if necessary. Returns false
  // on timeout.
  bool RunUntil(const std::function<bool()>& condition) {
    return testing::Await(kTransferTimeout, [&] {
      while (!condition()) {
        if (!RunOnce()) return false;
      }
      return true;
    });
  }

  // Runs the receiver until `next_step` is about to run. Returns false on timeout.
  bool RunUntilStep(Step next_step) {
    return RunUntil([&] { return step() == next_step; });
  }

  // Advances the clock and runs the receiver until it is idle. Does not wait for the sender.
  void AdvanceTime(absl::Duration duration) {
    clock_.Advance(duration);
    while (RunOnce()) {
    }
  }

  // Blocks the log writer permanently, so that log truncation never completes.
  void BlockLogWriter() { log_workers_.Hold(group::WorkerKind::kLog); }

  void Cancel() { receiver_->Cancel(); }
  Step step() const { return receiver_->step(); }
  bool is_finished() const { return result_.has_value(); }

  // Returns the replica group that owns the applier. The group runs only when the test drives it.
  group::GroupHarness& replica_group() { return group_; }

 private:
  // Unlike ManualWorkers, this worker can run one iteration at a time and can be woken from the
  // transport's thread.
  class SteppedWorker final : public Worker {
   public:
    explicit SteppedWorker(const Clock* clock) : clock_(clock) {}

    void Start(RunOnceFn run_once) override {
      run_once_ = std::move(run_once);
      Wake();
    }
    void Wake() override { woken_.store(true); }
    void Stop() override { run_once_ = nullptr; }

    bool is_due() const { return woken_.load() || clock_->Monotonic() >= due_time_; }
    // Precondition: the worker has been started and has not been stopped.
    void RunOnce() {
      woken_.store(false);
      due_time_ = clock_->Monotonic() + run_once_();
    }

   private:
    const Clock* const clock_;
    RunOnceFn run_once_;
    std::atomic<bool> woken_{false};
    MonotonicTime due_time_ = MonotonicTime::InfiniteFuture();
  };

  static testing::NullTelemetry& telemetry() { return testing::NullTelemetry::ForThisThread(); }

  static void FailTest(absl::string_view operation, const absl::Status& error) {
    ADD_FAILURE() << "fatal error while " << operation << ": " << error;
  }

  void StartTransport() {
    peers::PeerTransportOptions options = TransportOptions(kReceiverId);
    options.on_link_changed = [this](NodeId, const absl::Status& status) {
      if (status.ok()) connected_.Notify();
    };
    transport_ = *peers::PeerTransport::Start(options, [](std::vector<paxos::Message>) {});
    client_ = std::make_unique<peers::TransportClient>(
        peers::TransportClient::Options{kReceiverId, kTransferTimeout, nullptr}, transport_.get(),
        &clock_);
  }

  // Advances the receiver by at most one step. If the receiver is idle, runs the log writer
  // instead. Returns false if the receiver was idle and the log writer did not wake it.
  bool RunOnce() {
    if (worker_->is_due()) {
      worker_->RunOnce();
      return true;
    }
    log_workers_.Run();
    return worker_->is_due();
  }

  testing::ManualClock clock_;
  group::GroupHarness group_;
  testing::ManualWorkers log_workers_;
  group::LogWriter log_writer_;
  Event connected_;
  std::unique_ptr<peers::PeerTransport> transport_;
  std::unique_ptr<peers::TransportClient> client_;
  std::unique_ptr<cluster::SnapshotReceiver> receiver_;
  SteppedWorker* worker_ = nullptr;             // Owned by `receiver_`.
  std::optional<absl::StatusOr<Slot>> result_;  // Set when the current fetch has finished.
};

}  // namespace synod::node

#endif  // SYNOD_TESTS_UNIT_NODE_RECEIVER_HARNESS_H_
