// Tests that Open() checks which node the directory belongs to, whether the format versions are
// supported, and whether all files are present. Also tests how the log behaves on a full disk,
// where it falls back on the reserve segment, an empty segment that it allocated in advance
// (docs/internals/storage.md).
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <string>

#include "services/storage/log/log_files.h"
#include "tests/unit/storage/support/acceptor_log_fixture.h"
#include "tests/unit/storage/support/next_format.h"

namespace synod::storage {
namespace {

using ::testing::HasSubstr;
using ::testing::IsEmpty;

using AcceptorLogOpenTest = AcceptorLogTest;

TEST_F(AcceptorLogOpenTest, RejectsDirectoryOfAnotherNodeWithoutModifyingIt) {
  Open();
  Write({Accepted(1, 1, ValueOf(1))});
  log_.reset();
  env_.FailFrom(1);  // Any write would fail with an Internal error.
  AcceptorLogOptions other_node_options = Options();
  other_node_options.cluster = ClusterId(0xc2);
  absl::Status status = OpenStatus(other_node_options);
  EXPECT_EQ(status.code(), absl::StatusCode::kFailedPrecondition);
  EXPECT_THAT(std::string(status.message()), HasSubstr("node 7 of cluster c1"));
  other_node_options = Options();
  other_node_options.node = NodeId(8);
  EXPECT_EQ(OpenStatus(other_node_options).code(), absl::StatusCode::kFailedPrecondition);
  ReplaceFormatLine(env_.Contents(IdentityPath("log")), "format 8");
  EXPECT_EQ(OpenStatus(Options()).code(), absl::StatusCode::kFailedPrecondition);
  EXPECT_EQ(env_.operation_count(), 0);
}

TEST_F(AcceptorLogOpenTest, DoesNotTreatMissingFilesAsNewLog) {
  Open();
  WriteSlots(1, 20);
  log_.reset();
  for (const std::string& path : env_.Paths()) {
    const auto cloned_env = env_.Clone();
    ASSERT_TRUE(cloned_env->Remove(path).ok());
    const auto log = AcceptorLog::Open(cloned_env.get(), Options());
    if (path == IdentityPath("log")) {
      EXPECT_EQ(log.status().code(), absl::StatusCode::kDataLoss) << path;
      continue;
    }
    ASSERT_TRUE(log.ok()) << path << ": " << log.status();
    EXPECT_EQ((*log)->State().promised, (paxos::Ballot{1, NodeId(1)})) << path;
    const bool is_manifest = path == ManifestPath("log", 'a') || path == ManifestPath("log", 'b');
    const bool is_reserve_segment =
        path == RecordsPath("log", 3) || path == IdentifiersPath("log", 3);
    EXPECT_EQ((*log)->damage().empty(), is_manifest || is_reserve_segment) << path;
  }
}

TEST_F(AcceptorLogOpenTest, RepairsCorruptManifestCopy) {
  Open();
  Write({Promise(9)});
  log_.reset();
  for (const char corrupt_copy : {'a', 'b'}) {
    env_.Contents(ManifestPath("log", corrupt_copy)).assign(4096, 'x');
    Open();
    EXPECT_EQ(log_->State().promised, (paxos::Ballot{9, NodeId(1)})) << corrupt_copy;
  }
  log_.reset();
  for (const char corrupt_copy : {'a', 'b'})
    env_.Contents(ManifestPath("log", corrupt_copy))[30] ^= 1;
  const absl::Status status = OpenStatus(Options());
  EXPECT_EQ(status.code(), absl::StatusCode::kDataLoss);
  EXPECT_THAT(std::string(status.message()), HasSubstr("must not vote again"));
}

TEST_F(AcceptorLogOpenTest, StaleManifestIsDataLoss) {
  Open();
  Write({Promise(1)});
  log_.reset();
  const std::string manifest_a = env_.Contents(ManifestPath("log", 'a'));
  const std::string manifest_b = env_.Contents(ManifestPath("log", 'b'));
  Open();
  Write({Accepted(1, 5, ValueOf(1))});
  log_.reset();
  env_.Contents(ManifestPath("log", 'a')) = manifest_a;
  env_.Contents(ManifestPath("log", 'b')) = manifest_b;
  EXPECT_EQ(OpenStatus(Options()).code(), absl::StatusCode::kDataLoss);
}

TEST_F(AcceptorLogOpenTest, PersistsVotingPermissionAndIncarnations) {
  Open();
  EXPECT_EQ(log_->incarnation(), 0x1257);  // The log's ID (see paxos/incarnations.h).
  EXPECT_FALSE(log_->State().may_vote);
  Write({paxos::PeerIncarnationsRecord{{{NodeId(8), 17}}}});
  Open();
  EXPECT_FALSE(log_->State().may_vote);
  EXPECT_EQ(log_->State().incarnations, (std::map<NodeId, uint64_t>{{NodeId(8), 17}}));
  ASSERT_TRUE(log_->Append({paxos::MayVoteRecord{{{NodeId(1), 5}}}}).ok());
  EXPECT_FALSE(log_->State().may_vote) << "not synced yet";
  Write({paxos::MayVoteRecord{{{NodeId(8), 17}, {NodeId(9), 18}}}});
  const std::map<NodeId, uint64_t> incarnations = {{NodeId(8), 17}, {NodeId(9), 18}};
  EXPECT_EQ(log_->State().incarnations, incarnations) << "the newest record wins";
  log_.reset();
  AcceptorLogOptions restart_options = Options();
  restart_options.new_incarnation = 99;
  log_ = AcceptorLog::Open(&env_, restart_options).value();
  EXPECT_EQ(log_->incarnation(), 0x1257) << "the incarnation is fixed when the log is created";
  EXPECT_TRUE(log_->State().may_vote);
  EXPECT_EQ(log_->State().incarnations, incarnations);
}

TEST_F(AcceptorLogOpenTest, ErrorForUnsupportedFormatIncludesFileName) {
  Open();
  WriteSlots(1, 3);
  log_.reset();
  const auto open_error = [&](const std::string& path, auto change) {
    const auto cloned_env = env_.Clone();
    change(cloned_env->Contents(path));
    const absl::Status status = AcceptorLog::Open(cloned_env.get(), Options()).status();
    EXPECT_TRUE(absl::IsFailedPrecondition(status)) << status;
    return std::string(status.message());
  };
  const auto with_format = [](const char* format_line) {
    return [format_line](std::string& text) { ReplaceFormatLine(text, format_line); };
  };
  EXPECT_EQ(open_error(IdentityPath("log"), with_format("format 10")),
            "log/identity: unsupported format version 10 (expected 7); use the newer release "
            "that wrote it");
  EXPECT_THAT(open_error(IdentityPath("log"), with_format("format 6")),
              HasSubstr("log/identity: written by Synod 1.x"));
  EXPECT_EQ(open_error(ManifestPath("log", 'b'),
                       [](std::string& file) { BumpFormatVersion(file, {0xc1, 7, 1}); }),
            "log/manifest-b: unsupported format version 4 (expected 3); use the newer release "
            "that wrote it");
  EXPECT_EQ(open_error(RecordsPath("log", 1),
                       [](std::string& file) { BumpFormatVersion(file, {1, 0xc1, 7, 1, 0}); }),
            "log/segment-0000000000000001.log: unsupported format version 3 (expected 2); use "
            "the newer release that wrote it");
}

TEST_F(AcceptorLogOpenTest, CorruptFormatVersionIsDataLoss) {
  Open();
  log_.reset();
  std::string& identity = env_.Contents(IdentityPath("log"));
  identity[identity.find("format 7") + 7] ^= 4;
  EXPECT_TRUE(absl::IsDataLoss(OpenStatus(Options())));
}

TEST_F(AcceptorLogOpenTest, ReportsLowSpaceWhileUsingReserveSegment) {
  Open();
  WriteSlots(1, 20);
  EXPECT_FALSE(log_->low_on_space());
  env_.SetFull(true);
  uint64_t slot = 20;
  const auto write = [&] {
    ++slot;
    if (absl::Status status = log_->Append({{Accepted(slot, 1, ValueOf(slot, 4000))}});
        !status.ok()) {
      return status;
    }
    return log_->Sync();
  };
  while (!log_->low_on_space()) ASSERT_TRUE(write().ok());
  const uint64_t first_slot_in_reserve = slot;
  absl::Status status;
  while (status.ok()) status = write();
  EXPECT_TRUE(absl::IsResourceExhausted(status)) << status;
  EXPECT_EQ(slot - first_slot_in_reserve, 13) << "exactly one segment must be held in reserve";

  // The last value was not acknowledged. It remains pending, and no later record may overtake it.
  EXPECT_TRUE(absl::IsResourceExhausted(log_->Append({{Accepted(99, 1, ValueOf(99))}})));
  EXPECT_TRUE(absl::IsResourceExhausted(log_->Sync())) << "still full";
  EXPECT_EQ(SlotsOf(log_->ReadAbove(Slot())).size(), slot - 1) << "reads still succeed";
  env_.SetFull(false);
  EXPECT_TRUE(log_->low_on_space());
  ASSERT_TRUE(log_->Sync().ok());
  EXPECT_FALSE(log_->low_on_space());
  ASSERT_TRUE(write().ok());
  Open();
  EXPECT_EQ(SlotsOf(log_->ReadAbove(Slot())).size(), slot);
  EXPECT_THAT(log_->damage(), IsEmpty());
}

TEST_F(AcceptorLogOpenTest, ReusesFreedSegmentsOnFullDisk) {
  Open();
  WriteSlots(1, 60);
  env_.SetFull(true);
  for (uint64_t slot = 61; slot <= 300; ++slot) {
    WriteSlots(slot, slot);
    ASSERT_TRUE(log_->TruncateThrough(Slot(slot - 30)).ok());
  }
  EXPECT_FALSE(log_->low_on_space());
}

// The manifest is preallocated, so writing it can fail for lack of space only if the file is
// damaged. The pending updates cannot be trusted after such a failure, so the log keeps returning
// an error until a restart rewrites the manifest.
TEST_F(AcceptorLogOpenTest, ManifestWriteFailureOnFullDiskIsFatal) {
  Open();
  env_.SetFull(true);
  env_.Contents(ManifestPath("log", 'b')).clear();
  ASSERT_TRUE(log_->Append({paxos::PromiseRecord{{2, NodeId(1)}}}).ok());
  EXPECT_TRUE(absl::IsUnavailable(log_->Sync()));
  env_.SetFull(false);
  EXPECT_TRUE(absl::IsUnavailable(log_->Sync()));
  Open();
  EXPECT_TRUE(log_->Sync().ok());
}

TEST_F(AcceptorLogOpenTest, OpensOnFullDiskUnlessNewSegmentIsNeeded) {
  Open();
  WriteSlots(1, 20);
  log_.reset();
  env_.SetFull(true);
  Open();
  EXPECT_TRUE(log_->low_on_space());
  WriteSlots(21, 22);
  log_.reset();
  // If the last segment is damaged, the log must start a new segment before it accepts any promise.
  std::string& records = env_.Contents(RecordsPath("log", 2));
  records[records.find("18....") + 20] ^= 1;
  EXPECT_TRUE(absl::IsResourceExhausted(OpenStatus(Options())));
  env_.SetFull(false);
  Open();
  EXPECT_EQ(log_->State().unknown_votes.size(), 1);
}

TEST_F(AcceptorLogOpenTest, RejectsInvalidOptions) {
  AcceptorLogOptions options = Options();
  options.segment_bytes = 1000;
  EXPECT_EQ(OpenStatus(options).code(), absl::StatusCode::kInvalidArgument);
  EXPECT_THAT(env_.Paths(), IsEmpty());
}

}  // namespace
}  // namespace synod::storage
