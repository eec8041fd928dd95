// A member that serves a snapshot to a ReceiverHarness over a real connection. Tests can install
// hooks to corrupt the snapshot or to make file reads slow or fail.
//
// The hooks run on the sender's snapshot thread.
#ifndef SYNOD_TESTS_UNIT_NODE_TEST_SENDER_H_
#define SYNOD_TESTS_UNIT_NODE_TEST_SENDER_H_

#include <gtest/gtest.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "services/node/datadir/rocksdb_state_store.h"
#include "services/replication/group/pipeline/snapshot_store.h"
#include "services/replication/peers/peer_transport.h"
#include "services/store/kv/command/command.h"
#include "tests/unit/node/receiver_harness.h"

namespace synod::node {

inline constexpr Slot kSnapshotSlot(10);  // Slot of the sender's snapshot.

// Writes one key in each slot up to kSnapshotSlot.
inline void FillSenderState(group::State& state, size_t value_bytes) {
  const std::string members = paxos::ConfigurationHistory(kMembers).Encode();
  for (Slot slot = state.machine->applied().next(); slot <= kSnapshotSlot; ++slot) {
    kv::PutRequest put;
    // Long keys make the tables large enough for CorruptTables().
    put.key = absl::StrCat("key", slot.value(), std::string(1000, 'k'));
    put.value = std::string(value_bytes, 'v');
    const std::string command = kv::EncodeCommand(put);
    ASSERT_TRUE(state.machine->Apply({{kv::SlotCommands{slot, {command}, members}}}).ok());
  }
}

// Calls `on_read` before each read. If the hook returns an error, the read fails with that error.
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

// Controls the behavior of a TestSender. The defaults produce a valid snapshot. `on_created` runs
// once the snapshot's files have been written to `dir`.
struct TestSenderOptions {
  ClusterId cluster = kCluster;
  Slot reported_slot = kSnapshotSlot;  // The slot that the snapshot claims to have.
  size_t value_bytes = 1000;
  std::function<void(const std::string& dir)> on_created = [](const std::string&) {};
  HookedSource::OnRead on_read = [](uint32_t, uint64_t) { return absl::OkStatus(); };
};

class TestSender {
 public:
  TestSender(std::string dir, const TestSenderOptions& sender_options, const Clock* clock)
      : state_(*datadir::RocksdbStateStore(storage::Env::Posix(), dir).Open(dir + "/state")),
        store_(
            {dir + "/snapshots", sender_options.cluster}, storage::Env::Posix(),
            [this, sender_options](const std::string& checkpoint_dir) -> absl::StatusOr<Slot> {
              if (auto status = state_->engine->Flush(); !status.ok()) return status;
              if (auto status = state_->engine->Checkpoint(checkpoint_dir); !status.ok())
                return status;
              sender_options.on_created(checkpoint_dir);
              return sender_options.reported_slot;
            },
            clock) {
    FillSenderState(*state_, sender_options.value_bytes);
    peers::PeerTransportOptions options = TransportOptions(kSenderId);
    options.open_snapshot = [this, on_read = sender_options.on_read](Slot min_slot, uint64_t id)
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

}  // namespace synod::node

#endif  // SYNOD_TESTS_UNIT_NODE_TEST_SENDER_H_
