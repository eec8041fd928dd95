// Builds the disk images for CorruptionMatrix. See corruption_case.h for the "old" and "new"
// ballots and for the ways in which records are lost.
#include <algorithm>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "tests/scenarios/cluster/disk_damage.h"
#include "tests/scenarios/cluster/node.h"
#include "tests/sim/corruption/corruption_matrix.h"

namespace synod::sim {
namespace {

using storage::FaultEnv;

constexpr size_t kMaxCachedImages = 512;

// Returns the chosen watermark (chosen_through) to store in the node's vote for `slot`. The
// watermark covers the contiguous chosen slots that were already in the node's log when the vote
// was written. The node's votes at the old ballot are written first, followed by its other records.
Slot WatermarkFor(const MatrixCase& test_case, int node, int slot) {
  int chosen_through = 0;
  while (test_case.has_watermarks && chosen_through + 1 < slot) {
    const SlotContent content = test_case.ContentAt(node, chosen_through + 1);
    const bool is_written_later = IsOldVote(test_case.ContentAt(node, slot)) && !IsOldVote(content);
    if (content == SlotContent::kNone || is_written_later ||
        !ChosenValueAt(test_case, chosen_through + 1))
      break;
    ++chosen_through;
  }
  return Slot(static_cast<uint64_t>(test_case.num_applied_slots + chosen_through));
}

// Returns the node's records in write order.
std::vector<paxos::Record> RecordsOf(const MatrixCase& test_case, int node) {
  std::vector<paxos::Record> records;
  for (const bool is_old : {true, false}) {
    const paxos::Ballot ballot = (is_old ? OldElection(test_case) : NewElection(test_case)).ballot;
    for (int i = 1; i <= test_case.num_slots(); ++i) {
      const SlotContent content = test_case.ContentAt(node, i);
      if (content == SlotContent::kNone || IsOldVote(content) != is_old) continue;
      const Slot slot(static_cast<uint64_t>(test_case.num_applied_slots + i));
      if (IsLearned(content)) {
        records.emplace_back(paxos::LearnedRecord{slot, *ChosenValueAt(test_case, i)});
      } else {
        records.emplace_back(paxos::AcceptedRecord{slot, ballot,
                                                   is_old ? OldValue(i) : NewValue(test_case, i),
                                                   WatermarkFor(test_case, node, i)});
      }
    }
  }
  return records;
}

paxos::Ballot PromisedBallotOf(const MatrixCase& test_case, int node) {
  for (const Election& election : {NewElection(test_case), OldElection(test_case)}) {
    if (std::find(election.promised_nodes.begin(), election.promised_nodes.end(), node) !=
        election.promised_nodes.end()) {
      return election.ballot;
    }
  }
  return paxos::Ballot();
}

void AppendAndSync(storage::AcceptorLog& log, const paxos::Record& record) {
  SYNOD_CHECK(log.Append({&record, 1}).ok() && log.Sync().ok());
}

bool CorruptRecord(const scenarios::LogLocation& log, Slot slot, LossKind loss) {
  if (loss == LossKind::kValue) return scenarios::CorruptValue(log, slot);
  return scenarios::EraseRecord(log, slot, /*keep_identifiers=*/loss == LossKind::kSector);
}

std::unique_ptr<FaultEnv> MakeImage(const MatrixCase& test_case, int node_number) {
  const NodeId node(static_cast<uint64_t>(node_number));
  auto disk = std::make_unique<FaultEnv>();
  {
    auto log = storage::AcceptorLog::Open(disk.get(), scenarios::LogOptionsOf(node)).value();
    std::map<NodeId, uint64_t> peer_incarnations;
    for (const NodeId voter : {NodeId(1), NodeId(2), NodeId(3)}) {
      if (voter != node) peer_incarnations[voter] = scenarios::IncarnationOf(voter);
    }
    AppendAndSync(*log, paxos::MayVoteRecord{peer_incarnations});
    for (const paxos::Record& record : RecordsOf(test_case, node_number))
      AppendAndSync(*log, record);
    if (const paxos::Ballot promised = PromisedBallotOf(test_case, node_number)) {
      AppendAndSync(*log, paxos::PromiseRecord{promised});
    }
    if (test_case.loss == LossKind::kRecordAndIdentifier) {
      // Append another batch so that an erased record is not mistaken for the end of the log. The
      // extra batch does not affect the recovered state, because it holds only slot 0, which
      // recovery always treats as truncated.
      AppendAndSync(*log, paxos::LearnedRecord{Slot(), paxos::Value()});
    }
    if (test_case.num_applied_slots > 0) {
      const Slot truncation_slot(static_cast<uint64_t>(test_case.num_applied_slots));
      SYNOD_CHECK(log->TruncateThrough(truncation_slot, storage::TruncationKind::kDurable).ok());
    }
  }
  for (int i = 1; i <= test_case.num_slots(); ++i) {
    const Slot slot(static_cast<uint64_t>(test_case.num_applied_slots + i));
    if (!IsLost(test_case.ContentAt(node_number, i))) continue;
    SYNOD_CHECK(CorruptRecord({*disk, scenarios::kLogDir, scenarios::kCluster, node}, slot,
                              test_case.loss));
  }
  // The promise is stored in both copies of the manifest, and recovery must succeed with either
  // copy. To test both, nodes with odd IDs lose one copy and nodes with even IDs lose the other.
  // Flipping any bit that the checksum covers makes a copy unreadable.
  const PromiseState promises = test_case.promises[static_cast<size_t>(node_number - 1)];
  for (const char copy : {'a', 'b'}) {
    const bool is_lost =
        promises == PromiseState::kLost ||
        (promises == PromiseState::kOneCopyLost && (copy == 'a') == (node_number % 2 == 0));
    if (is_lost) disk->Contents(absl::StrCat("log/manifest-", std::string(1, copy)))[30] ^= 1;
  }
  return disk;
}

}  // namespace

std::unique_ptr<FaultEnv> CorruptionMatrix::DiskOf(const MatrixCase& test_case, int node) {
  // The cache key must include everything that affects the disk image. In particular, the values
  // and watermarks in a node's log depend on the other nodes' votes.
  const auto node_index = static_cast<size_t>(node - 1);
  std::string key = absl::StrCat(
      node, "/", test_case.num_applied_slots, "/", static_cast<int>(test_case.loss), "/",
      static_cast<int>(test_case.promises[node_index]), "/",
      OldElection(test_case).ballot.node.value(), "/", PromisedBallotOf(test_case, node).round, ".",
      PromisedBallotOf(test_case, node).node.value(), "/");
  for (int slot = 1; slot <= test_case.num_slots(); ++slot) {
    const SlotContent content = test_case.ContentAt(node, slot);
    absl::StrAppend(&key, static_cast<int>(content), ",");
    if (content == SlotContent::kNone) continue;
    absl::StrAppend(&key, NewValue(test_case, slot) == OldValue(slot),
                    WatermarkFor(test_case, node, slot).value(), ";");
  }
  auto found = images_.find(key);
  if (found == images_.end()) {
    if (images_.size() >= kMaxCachedImages) images_.clear();
    found = images_.emplace(std::move(key), MakeImage(test_case, node)).first;
  }
  return found->second->Clone();
}

}  // namespace synod::sim
