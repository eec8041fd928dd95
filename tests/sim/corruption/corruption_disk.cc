// Builds the disk images for CorruptionMatrix.
#include <algorithm>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "tests/scenarios/disk_damage.h"
#include "tests/scenarios/node.h"
#include "tests/sim/corruption/corruption_matrix.h"

namespace synod::sim {
namespace {

using storage::FaultEnv;

constexpr size_t kMaxImages = 512;

// Group used for a trailing record, in cases where the end of the log must be unambiguous.
constexpr GroupId kTrailingGroup{2};

// Returns the chosen watermark in the node's latest record for `slot`. The watermark covers the
// preceding chosen slots that the node holds at that time. Old votes are written before all other
// records.
Slot HintFor(const MatrixCase& c, int node, int slot) {
  int through = 0;
  while (c.hints && through + 1 < slot) {
    const Copy copy = c.At(node, through + 1);
    const bool later = IsOldVote(c.At(node, slot)) && !IsOldVote(copy);
    if (copy == Copy::kNone || later || !ChosenIn(c, through + 1)) break;
    ++through;
  }
  return Slot(static_cast<uint64_t>(c.state_slots + through));
}

// Returns the node's records in write order.
std::vector<paxos::Record> RecordsOf(const MatrixCase& c, int node) {
  std::vector<paxos::Record> records;
  for (const bool old : {true, false}) {
    const paxos::Ballot ballot = (old ? OldLeadership(c) : NewLeadership(c)).ballot;
    for (int i = 1; i <= c.slots(); ++i) {
      const Copy copy = c.At(node, i);
      if (copy == Copy::kNone || IsOldVote(copy) != old) continue;
      paxos::Record& record = records.emplace_back();
      record.group = scenarios::kGroup;
      const Slot slot(static_cast<uint64_t>(c.state_slots + i));
      if (IsLearned(copy)) {
        record.body = paxos::LearnedRecord{slot, *ChosenIn(c, i)};
      } else {
        record.body = paxos::AcceptedRecord{slot, ballot, old ? OldValue(i) : NewValue(c, i),
                                            HintFor(c, node, i)};
      }
    }
  }
  return records;
}

paxos::Ballot PromisedBy(const MatrixCase& c, int node) {
  for (const Leadership& leadership : {NewLeadership(c), OldLeadership(c)}) {
    if (std::find(leadership.promised.begin(), leadership.promised.end(), node) !=
        leadership.promised.end()) {
      return leadership.ballot;
    }
  }
  return paxos::Ballot();
}

void Write(storage::AcceptorLog& log, const paxos::Record& record) {
  SYNOD_CHECK(log.Append({&record, 1}).ok() && log.Sync().ok());
}

bool CorruptRecord(const scenarios::LogLocation& log, Slot slot, Loss loss) {
  if (loss == Loss::kValue) return scenarios::CorruptValue(log, slot);
  return scenarios::EraseRecord(log, slot, /*keep_identifiers=*/loss == Loss::kSector);
}

std::unique_ptr<FaultEnv> MakeImage(const MatrixCase& c, int number) {
  const NodeId node(static_cast<uint64_t>(number));
  auto disk = std::make_unique<FaultEnv>();
  {
    auto log = storage::AcceptorLog::Open(disk.get(), scenarios::LogOptionsOf(node)).value();
    std::map<NodeId, uint64_t> others;
    for (const NodeId voter : {NodeId(1), NodeId(2), NodeId(3)}) {
      if (voter != node) others[voter] = scenarios::IncarnationOf(voter);
    }
    Write(*log, {scenarios::kGroup, paxos::MayVoteRecord{others}});
    for (const paxos::Record& record : RecordsOf(c, number)) Write(*log, record);
    if (const paxos::Ballot promised = PromisedBy(c, number)) {
      Write(*log, {scenarios::kGroup, paxos::PromiseRecord{promised}});
    }
    if (c.loss == Loss::kNoTrace) {
      Write(*log, {kTrailingGroup, paxos::LearnedRecord{Slot(1000), paxos::Value()}});
    }
    if (c.state_slots > 0) {
      const Slot cut(static_cast<uint64_t>(c.state_slots));
      SYNOD_CHECK(
          log->TruncateThrough(scenarios::kGroup, cut, storage::TruncationKind::kDurable).ok());
    }
  }
  for (int i = 1; i <= c.slots(); ++i) {
    const Slot slot(static_cast<uint64_t>(c.state_slots + i));
    if (!IsLost(c.At(number, i))) continue;
    SYNOD_CHECK(
        CorruptRecord({*disk, scenarios::kLogDir, scenarios::kCluster, node}, slot, c.loss));
  }
  // Either manifest copy must suffice, so vary the corrupt copy by node.
  const Promises promises = c.promises[static_cast<size_t>(number - 1)];
  for (const char copy : {'a', 'b'}) {
    const bool lost = promises == Promises::kLost ||
                      (promises == Promises::kOneCopy && (copy == 'a') == (number % 2 == 0));
    if (lost) disk->Contents(absl::StrCat("log/manifest-", std::string(1, copy)))[30] ^= 1;
  }
  return disk;
}

}  // namespace

std::unique_ptr<FaultEnv> CorruptionMatrix::DiskOf(const MatrixCase& c, int node) {
  // The cache key covers all inputs of the image, including the values and hints that depend on
  // other nodes.
  const auto self = static_cast<size_t>(node - 1);
  std::string key =
      absl::StrCat(node, "/", c.state_slots, "/", static_cast<int>(c.loss), "/",
                   static_cast<int>(c.promises[self]), "/", OldLeadership(c).ballot.node.value(),
                   "/", PromisedBy(c, node).round, ".", PromisedBy(c, node).node.value(), "/");
  for (int slot = 1; slot <= c.slots(); ++slot) {
    const Copy copy = c.At(node, slot);
    absl::StrAppend(&key, static_cast<int>(copy), ",");
    if (copy == Copy::kNone) continue;
    absl::StrAppend(&key, NewValue(c, slot) == OldValue(slot), HintFor(c, node, slot).value(), ";");
  }
  auto found = images_.find(key);
  if (found == images_.end()) {
    if (images_.size() >= kMaxImages) images_.clear();
    found = images_.emplace(std::move(key), MakeImage(c, node)).first;
  }
  return found->second->Clone();
}

}  // namespace synod::sim
