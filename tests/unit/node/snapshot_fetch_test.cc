// Tests for snapshot transfer with real engines, connections and applier. Only the log is faked.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/synchronization/notification.h"
#include "common/sync/steady_wait.h"
#include "services/cluster/snapshot/snapshot_receiver.h"
#include "services/group/pipeline/applier.h"
#include "services/group/snapshot/snapshot_store.h"
#include "services/kv/command/command.h"
#include "services/node/disk/data_dir.h"
#include "services/peers/peer_transport.h"
#include "tests/support/await.h"
#include "tests/support/configuration_of.h"
#include "tests/support/manual_clock.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/group/group_harness.h"
#include "tests/unit/node/corrupt_tables.h"

namespace synod::node {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

constexpr ClusterId kCluster(0xc1);
constexpr NodeId kSenderId(1);
constexpr NodeId kReceiverId(2);
constexpr Slot kSnapshotSlot(10);  // Slot of the sender's snapshot.

const paxos::ConfigurationHistory kMembers(testing::ConfigurationOf({NodeId(1), NodeId(2),
                                                                     NodeId(3)}));

// Writes one key in each slot up to kSnapshotSlot.
void Fill(group::State& state, size_t value_bytes) {
  const std::string members = kMembers.Encode();
  for (Slot slot = state.machine->applied().next(); slot <= kSnapshotSlot; ++slot) {
    kv::PutRequest put;
    put.key = absl::StrCat("key", slot.value());
    put.value = std::string(value_bytes, 'v');
    const std::string command = kv::EncodeCommand(put);
    ASSERT_TRUE(state.machine->Apply({{kv::SlotCommands{slot, {command}, members}}}).ok());
  }
}

// Calls `on_read` before each read. If the hook returns an error, the read fails with it.
class HookedSource final : public group::SnapshotSource {
 public:
  using OnRead = std::function<absl::Status(uint32_t file, uint64_t offset)>;
  HookedSource(std::shared_ptr<const SnapshotSource> source, OnRead on_read)
      : source_(std::move(source)), on_read_(std::move(on_read)) {}
  std::string descriptor() const override { return source_->descriptor(); }
  uint32_t file_count() const override { return source_->file_count(); }
  uint64_t FileBytes(uint32_t file) const override { return source_->FileBytes(file); }
  absl::StatusOr<std::string> Read(uint32_t file, uint64_t offset) const override {
    if (auto status = on_read_(file, offset); !status.ok()) return status;
    return source_->Read(file, offset);
  }

 private:
  const std::shared_ptr<const SnapshotSource> source_;
  const OnRead on_read_;
};

// Behavior of the test sender. The defaults produce a valid snapshot.
struct TestSenderOptions {
  ClusterId cluster = kCluster;
  Slot reported_slot = kSnapshotSlot;
  size_t value_bytes = 1000;
  std::function<void(const std::string& dir)> on_created = [](const std::string&) {};
  HookedSource::OnRead on_read = [](uint32_t, uint64_t) { return absl::OkStatus(); };
};

peers::PeerTransportOptions TransportOptions(NodeId self) {
  peers::PeerTransportOptions options;
  options.cluster = kCluster;
  options.self = self;
  options.listen = "127.0.0.1:0";
  options.configuration_version = [] { return 1; };
  options.on_peer_introduced = [](NodeId, const cluster::PeerIntroduction&) {};
  options.on_link_changed = [](NodeId, const absl::Status&) {};
  return options;
}

class TestSender {
 public:
  TestSender(std::string dir, const TestSenderOptions& config, const Clock* clock)
      : state_(*OpenState(dir + "/state")),
        store_(
            {dir + "/snapshots", config.cluster}, storage::Env::Posix(),
            [this, config](const std::string& checkpoint_dir) -> absl::StatusOr<Slot> {
              if (auto status = state_->engine->Flush(); !status.ok()) return status;
              if (auto status = state_->engine->Checkpoint(checkpoint_dir); !status.ok())
                return status;
              config.on_created(checkpoint_dir);
              return config.reported_slot;
            },
            clock) {
    Fill(*state_, config.value_bytes);
    peers::PeerTransportOptions options = TransportOptions(kSenderId);
    options.open_snapshot = [this, on_read = config.on_read](Slot min_slot, uint64_t id)
        -> absl::StatusOr<std::shared_ptr<const group::SnapshotSource>> {
      auto source = store_.Open(min_slot, id);
      if (!source.ok()) return source.status();
      return std::make_shared<HookedSource>(*std::move(source), on_read);
    };
    transport_ = *peers::PeerTransport::Start(options, [](std::vector<paxos::Message>) {});
    transport_->SetPeers({{kReceiverId, *ParseUrlList("http://127.0.0.1:1")}}, 1);
  }

  Url url() const { return {"http", {"127.0.0.1", transport_->port()}}; }

 private:
  const std::shared_ptr<group::State> state_;
  group::SnapshotStore store_;
  std::unique_ptr<peers::PeerTransport> transport_;
};

// A clock driven by a callback, so that a test can advance time while the receiver polls.
class CallbackClock final : public Clock {
 public:
  absl::Duration Monotonic() const override { return callback_(); }
  absl::Time Wall() const override { return absl::UnixEpoch(); }
  void SetCallback(std::function<absl::Duration()> callback) { callback_ = std::move(callback); }

 private:
  std::function<absl::Duration()> callback_ = [] { return absl::ZeroDuration(); };
};

class SnapshotFetchTest : public ::testing::Test {
 protected:
  void StartSender(const TestSenderOptions& config = {}) {
    sender_ = std::make_unique<TestSender>(dir_ / "sender", config, &sender_clock_);
    transport_->SetPeers({{kSenderId, {sender_->url()}}}, 1);
    ASSERT_TRUE(connected_.WaitWithTimeout(absl::Seconds(20)));
  }

  std::unique_ptr<peers::PeerTransport> StartTransport() {
    peers::PeerTransportOptions options = TransportOptions(kReceiverId);
    options.on_link_changed = [this](NodeId, const absl::Status& status) {
      if (status.ok()) connected_.Notify();
    };
    return *peers::PeerTransport::Start(options, [](std::vector<paxos::Message>) {});
  }

  absl::StatusOr<Slot> Fetch(Slot min_slot = Slot(1)) {
    return receiver_.Fetch({transport_.get(), kSenderId}, min_slot);
  }

  Slot applied_slot() { return state_.Get()->machine->applied(); }
  bool has_incoming_snapshot() const { return directories_->incoming().has_value(); }

  const testing::TempDir dir_;
  const testing::ManualClock sender_clock_;
  CallbackClock clock_;
  Logger log_{{}, &clock_, [](absl::string_view) {}};
  std::unique_ptr<TestSender> sender_;
  Event connected_;
  const std::unique_ptr<peers::PeerTransport> transport_ = StartTransport();

  const std::unique_ptr<storage::StateDirectories> directories_ =
      *storage::StateDirectories::Open(storage::Env::Posix(), dir_ / "receiver");
  const std::string initial_dir_ = directories_->active_dir();
  group::AppliedState state_{*OpenState(initial_dir_)};
  group::GroupHarness group_{&state_};

  std::vector<std::string> steps_;
  absl::Status truncate_status_;
  cluster::SnapshotReceiver receiver_{
      kCluster,
      {directories_.get(), &state_, &group_->applier(), &log_, &clock_},
      [this](Slot slot) {
        steps_.push_back(absl::StrCat("truncate ", slot.value()));
        return truncate_status_;
      },
      [this](absl::string_view what, const absl::Status& status) {
        steps_.push_back(absl::StrCat("fatal: ", what, ": ", status.ToString()));
      }};
};

TEST_F(SnapshotFetchTest, TruncatesLogThenReplacesStateAndDirectory) {
  StartSender();
  const auto slot = Fetch();
  ASSERT_TRUE(slot.ok()) << slot.status();
  EXPECT_EQ(*slot, kSnapshotSlot);
  EXPECT_THAT(steps_, ElementsAre("truncate 10"));
  EXPECT_EQ(applied_slot(), kSnapshotSlot);
  EXPECT_EQ(group_->applier().applied(), kSnapshotSlot);
  EXPECT_NE(directories_->active_dir(), initial_dir_);
  EXPECT_FALSE(has_incoming_snapshot());
}

TEST_F(SnapshotFetchTest, ChangesNothingWhenNoSnapshotIsAvailable) {
  EXPECT_TRUE(absl::IsFailedPrecondition(Fetch().status())) << "no connection";
  StartSender();
  EXPECT_TRUE(absl::IsFailedPrecondition(Fetch(kSnapshotSlot.next()).status()))
      << "the sender's snapshot is too old";
  EXPECT_THAT(steps_, IsEmpty());
  EXPECT_EQ(applied_slot(), Slot());
  EXPECT_FALSE(has_incoming_snapshot());
}

TEST_F(SnapshotFetchTest, RejectsSnapshotFromAnotherCluster) {
  StartSender({.cluster = ClusterId(0xbad)});
  EXPECT_TRUE(absl::IsInvalidArgument(Fetch().status()));
  EXPECT_THAT(steps_, IsEmpty());
  EXPECT_FALSE(has_incoming_snapshot());
}

// The log may lack values chosen before the snapshot slot. Without truncation, it could serve stale
// values to members that are catching up.
TEST_F(SnapshotFetchTest, KeepsStateWhenTruncationFails) {
  StartSender();
  truncate_status_ = absl::CancelledError("shutting down");
  EXPECT_TRUE(absl::IsCancelled(Fetch().status()));
  EXPECT_THAT(steps_, ElementsAre("truncate 10"));
  EXPECT_EQ(applied_slot(), Slot());
  EXPECT_EQ(directories_->active_dir(), initial_dir_);
  // The download is kept, so the next attempt does not need the sender.
  ASSERT_TRUE(directories_->incoming()->complete);
  sender_.reset();
  truncate_status_ = absl::OkStatus();
  EXPECT_TRUE(Fetch().ok());
  EXPECT_EQ(applied_slot(), kSnapshotSlot);
}

TEST_F(SnapshotFetchTest, DiscardsOutdatedDownload) {
  StartSender();
  truncate_status_ = absl::CancelledError("shutting down");
  EXPECT_FALSE(Fetch().ok());
  ASSERT_TRUE(has_incoming_snapshot());
  truncate_status_ = absl::OkStatus();
  EXPECT_TRUE(absl::IsFailedPrecondition(Fetch(kSnapshotSlot.next()).status()));
  EXPECT_FALSE(has_incoming_snapshot());
}

// Slots applied after the snapshot may exist only in memtables. The log holds their only durable
// copy.
TEST_F(SnapshotFetchTest, SkipsInstallWhenStateHasCaughtUp) {
  StartSender();
  truncate_status_ = absl::CancelledError("shutting down");
  EXPECT_FALSE(Fetch().ok());
  ASSERT_TRUE(directories_->incoming()->complete);
  steps_.clear();
  std::vector<paxos::ChosenValue> chosen;
  for (Slot slot(1); slot <= kSnapshotSlot; ++slot) chosen.push_back({slot, paxos::Value()});
  group_->applier().Post(std::move(chosen));
  group_.Run();
  EXPECT_TRUE(absl::IsFailedPrecondition(Fetch().status()));
  EXPECT_THAT(steps_, IsEmpty());
  EXPECT_FALSE(has_incoming_snapshot());
  EXPECT_EQ(directories_->active_dir(), initial_dir_);
}

TEST_F(SnapshotFetchTest, UnreadableSnapshotLeavesStateAndLogIntact) {
  StartSender({.on_created = [](const std::string& dir) {
    std::filesystem::resize_file(dir + "/CURRENT", 3);
  }});
  EXPECT_TRUE(absl::IsDataLoss(Fetch().status()));
  EXPECT_THAT(steps_, IsEmpty());
  EXPECT_FALSE(has_incoming_snapshot());
  EXPECT_EQ(directories_->active_dir(), initial_dir_);
}

// The transfer checksums match because the file was already corrupt on the sender's disk.
TEST_F(SnapshotFetchTest, RejectsSnapshotCorruptedOnSender) {
  StartSender({.on_created = CorruptTables});
  EXPECT_TRUE(absl::IsDataLoss(Fetch().status()));
  EXPECT_THAT(steps_, IsEmpty());
  EXPECT_FALSE(has_incoming_snapshot());
}

// If the snapshot were accepted, log truncation and catch-up would use a slot that does not match
// the installed state.
TEST_F(SnapshotFetchTest, RejectsSnapshotWithMismatchedSlot) {
  StartSender({.reported_slot = kSnapshotSlot.next()});
  EXPECT_TRUE(absl::IsDataLoss(Fetch().status()));
  EXPECT_THAT(steps_, IsEmpty());
  EXPECT_FALSE(has_incoming_snapshot());
}

TEST_F(SnapshotFetchTest, RemovesOldStateAfterReadersFinish) {
  StartSender();
  std::shared_ptr<const kv::ReadView> reader = state_.View();
  int polls = 0;
  clock_.SetCallback([&] {
    if (applied_slot() == kSnapshotSlot && ++polls == 4) {  // The new state is already serving.
      EXPECT_EQ(directories_->active_dir(), initial_dir_);
      reader.reset();
    }
    return absl::ZeroDuration();
  });
  EXPECT_TRUE(Fetch().ok());
  EXPECT_GE(polls, 4);
  EXPECT_NE(directories_->active_dir(), initial_dir_);
}

TEST_F(SnapshotFetchTest, StuckReaderDoesNotBlockInstall) {
  StartSender();
  const std::shared_ptr<const kv::ReadView> reader = state_.View();
  absl::Duration now;
  clock_.SetCallback(
      [&] { return applied_slot() == kSnapshotSlot ? now += absl::Seconds(20) : now; });
  EXPECT_TRUE(Fetch().ok());
  EXPECT_NE(directories_->active_dir(), initial_dir_);
}

// The transfer resumes at the exact offset where it failed, without rereading completed files.
TEST_F(SnapshotFetchTest, ResumesAfterConnectionFailure) {
  using Position = std::pair<uint32_t, uint64_t>;
  std::optional<Position> failure_position;
  std::optional<Position> resume_position;
  StartSender({.value_bytes = 300'000,  // Large enough for several chunks per file.
               .on_read = [&](uint32_t file, uint64_t offset) {
                 if (failure_position && !resume_position) resume_position = {file, offset};
                 if (failure_position || offset == 0) return absl::OkStatus();
                 failure_position = {file, offset};
                 return absl::UnavailableError("connection reset");
               }});
  const auto slot = Fetch();
  ASSERT_TRUE(slot.ok()) << slot.status();
  EXPECT_TRUE(failure_position);
  EXPECT_EQ(resume_position, failure_position);
}

// The fetch must time out so that it can be retried on a member with a working disk.
TEST_F(SnapshotFetchTest, TimesOutOnStalledSender) {
  absl::Notification read_started;
  absl::Notification unblock_read;
  std::atomic<int64_t> seconds = 0;
  clock_.SetCallback([&] { return absl::Seconds(seconds.load()); });
  StartSender({.on_read = [&](uint32_t, uint64_t) {
    read_started.Notify();
    unblock_read.WaitForNotification();
    return absl::UnavailableError("disk stalled");
  }});
  absl::Status status;
  absl::Notification finished;
  std::thread fetch_thread([&] {
    status = Fetch().status();
    finished.Notify();
  });
  read_started.WaitForNotification();
  EXPECT_TRUE(testing::Await(absl::Seconds(20), [&] {
    seconds += 60;
    return finished.HasBeenNotified();
  }));
  unblock_read.Notify();
  fetch_thread.join();
  sender_.reset();
  EXPECT_TRUE(absl::IsDeadlineExceeded(status)) << status;
}

TEST_F(SnapshotFetchTest, WaitsForSlowSender) {
  std::atomic<int64_t> seconds = 0;
  clock_.SetCallback([&] { return absl::Seconds(seconds.load()); });
  StartSender({.on_read = [&](uint32_t, uint64_t) {
    seconds = 29;
    return absl::OkStatus();
  }});
  EXPECT_TRUE(Fetch().ok());
}

TEST_F(SnapshotFetchTest, CancelFailsSubsequentFetches) {
  StartSender();
  receiver_.Cancel();
  EXPECT_TRUE(absl::IsCancelled(Fetch().status()));
  EXPECT_THAT(steps_, IsEmpty());
}

// Installation first verifies the entire database, which would delay shutdown.
TEST_F(SnapshotFetchTest, CancelPreventsInstall) {
  StartSender();
  truncate_status_ = absl::CancelledError("shutting down");
  EXPECT_FALSE(Fetch().ok());
  ASSERT_TRUE(directories_->incoming()->complete);
  truncate_status_ = absl::OkStatus();
  receiver_.Cancel();
  EXPECT_TRUE(absl::IsCancelled(Fetch().status()));
  EXPECT_EQ(applied_slot(), Slot());
  EXPECT_TRUE(directories_->incoming()->complete);
}

}  // namespace
}  // namespace synod::node
