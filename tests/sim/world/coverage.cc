#include "tests/sim/world/coverage.h"

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"

namespace synod::sim {
namespace {

// Indexed by CoveragePoint.
constexpr std::array<const char*, kNumCoveragePoints> kNames = {
    "two leaders alive",
    "leader without a quorum stepped down",
    "stalled leader stepped down",
    "leadership transferred to a higher priority",
    "leader paused",
    "dueling proposers",
    "Prepare rejected",
    "leader crashed",
    "leader reported as down",
    "votes that did not fit in a Promise requested",
    "value re-proposed by a new leader",
    "gap filled with a no-op",
    "vote replaced by a vote at a higher ballot",
    "chosen values learned from a peer",
    "Accept retransmitted",
    "Forward message received twice",
    "write torn by a crash",
    "unsynced sector lost in a crash",
    "directory entry lost in a crash",
    "write failed",
    "sync failed",
    "disk full",
    "crash during recovery",
    "all processes down",
    "log segments freed",
    "non-voting member added",
    "non-voting member promoted",
    "member removed",
    "leader removal requested",
    "configuration change superseded",
    "membership change forwarded",
    "membership change rejected",
    "member promoted automatically",
    "leadership transferred",
    "snapshot installed",
    "snapshot contains a new configuration",
    "snapshot stream broken",
    "snapshot download resumed on a new stream within the same fetch",
    "snapshot download resumed after an earlier fetch was interrupted",
    "snapshot no longer available on the sender",
    "downloaded snapshot file failed its checksum",
    "downloaded snapshot could not be opened",
    "snapshot obsolete after log catch-up",
    "crash between snapshot download and log truncation",
    "crash between log truncation and state directory swap",
    "snapshot fetch failed",
    "state corrupted",
    "state control file corrupted",
    "votes lost, affected slots known",
    "votes lost, affected slots unknown",
    "log repaired",
    "lost votes reported in a promise",
    "node with a wiped disk stopped",
    "key-value state erased, log kept",
    "applier stalled",
    "client timed out",
    "response arrived after client timeout",
    "unacknowledged write applied",
    "linearizable read by a follower",
    "stale serializable read",
    "read of a compacted revision rejected",
    "value moved by garbage collection",
    "value log file deleted",
    "request rejected because a queue was full",
    "store hashed for the corruption check",
    "lease query forwarded",
    "retried write deduplicated",
    "evicted request ID rejected",
    "watcher skipped a revision that changed no key",
    "balancers disagree about the leader",
    "write routed to a former leader",
    "write forwarded by a former leader",
    "unprocessed call retried",
    "read retried after a broken connection",
    "write not retried after a broken connection",
    "backend ejected",
    "balancer has no backend",
    "balancer crashed with calls in flight",
    "serializable read waited for its minimum revision",
    "call waited for the cluster to recover",
    "call moved to another backend",
    "retry in a session deduplicated",
    "session of a write evicted",
    "stored error returned to a retry",
    "watcher restored by a balancer",
    "watcher resumed on another node",
    "watcher blocked by flow control",
    "watcher missed compacted revisions",
    "token expired after a write may have been executed",
    "log truncated after one of its files was lost",
    "log opened after a sector became unreadable",
    "leader reelected after its lease checkpoint was not chosen",
    "log opened after a misdirected write and a misdirected read",
    "lease command of a former leader ignored",
    "ID of a former member skipped for a new member",
    "cluster healed during a membership change",
    "cluster healed during a slow sync",
    "promise split across messages after healing",
    "member promoted after healing",
    "too few initial members can ever vote",
    "view arrived over a second after its node died",
    "damaged value repaired",
    "damaged value could not be rewritten",
    "request for a value timed out",
    "value damaged on every member at the end",
    "read failed because of damage",
    "watch failed because of a lost value",
    "write applied without its response",
    "applier waited for a value",
    "snapshot contained a damaged value",
    "snapshot replaced a state with a damaged table",
    "node exited to discard a damaged state",
    "damage repaired in an idle cluster",
    "stalled leader transferred leadership",
    "damaged leader transferred leadership",
    "member removed after the voters were verified",
    "removal rejected because a voter was not verified",
    "no voter has an intact state",
    "read failed without damage",
    "node started with votes that it could not read",
    "majority runs with votes that it could not read",
    "node exited after a failed read",
    "member of a newer configuration admitted",
    "removed member rejected by a peer",
    "transaction exceeded its allowance",
    "transaction with a request ID exceeded its allowance",
    "transaction in a session exceeded its allowance",
    "cluster version raised",
};

}  // namespace

absl::string_view NameOf(CoveragePoint point) {
  return kNames[static_cast<size_t>(point)];
}

void Coverage::Add(const Coverage& other) {
  for (size_t i = 0; i < kNumCoveragePoints; ++i) counts_[i] += other.counts_[i];
}

std::string Coverage::FormatTable() const {
  std::string table;
  for (size_t i = 0; i < kNumCoveragePoints; ++i) {
    absl::StrAppendFormat(&table, "%10d  %s\n", counts_[i], kNames[i]);
  }
  return table;
}

std::string Coverage::FormatMissingPoints() const {
  std::string missing;
  for (size_t i = 0; i < kNumCoveragePoints; ++i) {
    if (counts_[i] == 0) absl::StrAppend(&missing, missing.empty() ? "" : ", ", kNames[i]);
  }
  return missing;
}

}  // namespace synod::sim
