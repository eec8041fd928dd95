#include "services/replication/cluster/maintenance/corruption_checker.h"

#include <algorithm>
#include <limits>
#include <map>
#include <tuple>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/base/await_result.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/replication/cluster/maintenance/automatic_changes.h"
#include "services/store/kv/alarms.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/repair_reads.h"

namespace synod::cluster {
namespace {

// Retry policy for alarm proposals.
constexpr absl::Duration kAlarmProposalTimeout = absl::Seconds(1);
constexpr absl::Duration kAlarmRetryDelay = absl::Milliseconds(500);
constexpr int kMaxAlarmAttempts = 10;

// Timeout for the linearizable read that precedes hashing. The read should be fast, because the
// hash request comes from a leader that has recently reached a quorum.
constexpr absl::Duration kHashReadTimeout = absl::Seconds(10);

// How long the check waits for the member to connect to its peers and catch up.
constexpr absl::Duration kInitialCatchUpTimeout = absl::Seconds(3);

// The revision of a store that has never been written to.
constexpr kv::Revision kEmptyStoreRevision = 1;

// Hashes are comparable if they have the same scope.
using HashScope = std::tuple<kv::Revision, int64_t, kv::OmittedValues>;
HashScope ScopeOf(const kv::HashResponse& hash) {
  return {hash.compact_revision, hash.map_version, hash.omitted};
}

// Hashes the local store at its latest revision.
absl::StatusOr<kv::HashResponse> HashLatestRevision(Backend& backend,
                                                    const std::function<bool()>& is_cancelled) {
  const auto view = backend.View();
  const kv::ReadResult<kv::HashResponse> result =
      kv::HashStore(*view, view->revision(), {.is_cancelled = is_cancelled}, kv::LostValues::kOmit);
  if (result) return *result;
  if (result.error() == kv::Error::kCancelled) return absl::CancelledError("shutdown requested");
  const absl::Status error = kv::ToReadStatus(result.error());
  return WithMessage(error, absl::StrCat("initial corruption check: ", error.message()));
}

}  // namespace

std::vector<NodeId> FindDivergentMembers(absl::Span<const MemberHash> hashes, size_t voter_count) {
  struct HashGroup {
    std::vector<NodeId> members;
    size_t num_voters = 0;
  };
  std::map<HashScope, std::map<uint32_t, HashGroup>> by_scope;
  for (const MemberHash& entry : hashes) {
    HashGroup& hash_group = by_scope[ScopeOf(entry.hash)][entry.hash.hash];
    hash_group.members.push_back(entry.member);
    if (entry.is_voter) ++hash_group.num_voters;
  }
  std::vector<NodeId> divergent;
  for (const auto& [scope, by_hash] : by_scope) {
    if (by_hash.size() == 1) continue;
    for (const auto& [hash, hash_group] : by_hash) {
      if (2 * hash_group.num_voters > voter_count) continue;
      divergent.insert(divergent.end(), hash_group.members.begin(), hash_group.members.end());
    }
  }
  std::sort(divergent.begin(), divergent.end());
  return divergent;
}

bool CoversAllMembers(absl::Span<const MemberHash> hashes, size_t member_count) {
  return hashes.size() == member_count && std::ranges::all_of(hashes, [&](const MemberHash& entry) {
           return ScopeOf(entry.hash) == ScopeOf(hashes.front().hash);
         });
}

struct CorruptionChecker::CheckRound {
  paxos::ReplicaStatus leader_status;
  kv::Revision revision = 0;
  std::function<void()> done;
  size_t next_member_index = 0;
  std::vector<MemberHash> hashes{};
};

CorruptionChecker::CorruptionChecker(absl::Duration interval, group::Group* group,
                                     HashFetcher fetch_hash)
    : group_(group), deps_(group->deps()), fetch_hash_(std::move(fetch_hash)) {
  if (interval == absl::ZeroDuration()) return;
  group_->leader_tasks().RunEvery(
      interval, [this](const paxos::ReplicaStatus& leader_status, auto done) {
        if (leader_status.configuration->members().size() < 2) return done();
        const kv::Revision revision = deps_.state->View()->revision();
        FetchNextHash(
            std::make_shared<CheckRound>(CheckRound{leader_status, revision, std::move(done)}));
      });
}

void CorruptionChecker::CompareLog(NodeId member, Slot applied, kv::LogDigest digest,
                                   bool is_caught_up) {
  const paxos::ReplicaStatus status = group_->leader_tasks().Status();
  if (!status.leader_serving || applied == Slot()) return;
  group_->leader_tasks().RunAfter(absl::ZeroDuration(), [=, this, ballot = status.leader_ballot] {
    const auto [own_applied, own_digest] = deps_.state->Get()->machine->applied_log();
    // After a linearizable read, this member has every slot that another member had applied.
    const bool is_ahead = applied > own_applied;
    if (is_ahead && !is_caught_up) {
      group_->AwaitReadable(deps_.clock->Monotonic() + kHashReadTimeout,
                            [=, this](group::Failure failure) {
                              if (failure == group::Failure::kNone)
                                CompareLog(member, applied, digest, /*is_caught_up=*/true);
                            });
      return;
    }
    if (!is_ahead && !kv::HaveDifferentLogs(applied, digest, own_applied, own_digest)) return;
    // A change of leader must not make the two sides accuse each other.
    const auto view = deps_.state->View();
    if (view->alarms().HasDiverged(member) || view->alarms().HasDiverged(ballot.node)) return;
    deps_.logger
        ->Error(
            "a member has applied a different log, which happens if a volume is rolled back; "
            "raising CORRUPT alarm")
        .With("member", member)
        .With("slot", applied.value());
    RaiseAlarm(member, ballot, /*attempts_left=*/1);
  });
}

void CorruptionChecker::FetchNextHash(const std::shared_ptr<CheckRound>& round) {
  const auto is_cancelled = [this, ballot = round->leader_status.leader_ballot] {
    return !group_->leader_tasks().IsLeaderAt(ballot);
  };
  if (is_cancelled()) return round->done();
  const std::vector<paxos::ConfigMember>& members = round->leader_status.configuration->members();
  if (round->next_member_index == members.size()) {
    CompareHashes(*round);
    return round->done();
  }
  const paxos::ConfigMember& member = members[round->next_member_index++];
  fetch_hash_({member.id, round->revision, is_cancelled},
              [this, round, is_cancelled, &member](const absl::StatusOr<kv::HashResponse>& hash) {
                if (hash.ok()) {
                  round->hashes.push_back({member.id, *hash, member.voter});
                } else if (!is_cancelled()) {
                  deps_.logger->Warn("corruption check: failed to fetch hash from member")
                      .With("member", member.id)
                      .With("reason", hash.status().message());
                }
                FetchNextHash(round);
              });
}

void CorruptionChecker::CompareHashes(const CheckRound& round) {
  const std::vector<NodeId> divergent =
      FindDivergentMembers(round.hashes, round.leader_status.configuration->voters().size());
  if (divergent.empty()) {
    const size_t member_count = round.leader_status.configuration->members().size();
    if (!CoversAllMembers(round.hashes, member_count)) {
      deps_.logger->Warn("corruption check is incomplete")
          .With("reason",
                round.hashes.size() < member_count
                    ? "a member provided no hash"
                    : "the members have different compaction revisions, shard maps or lost values")
          .With("hashes", round.hashes.size())
          .With("members", member_count)
          .With("revision", round.revision);
    } else if (const kv::OmittedValues& omitted = round.hashes[0].hash.omitted; omitted.count > 0) {
      deps_.logger->Warn("corruption check is incomplete")
          .With("reason", "values are lost; all other data is equal")
          .With("lost_values", omitted.count)
          .With("key", omitted.first_key)
          .With("revision", round.revision);
    } else {
      deps_.logger->Info("corruption check passed")
          .With("members", round.hashes.size())
          .With("revision", round.revision);
    }
    return;
  }
  for (const MemberHash& entry : round.hashes) {
    deps_.logger->Error("corruption check found a hash mismatch; raising CORRUPT alarm")
        .With("member", entry.member)
        .With("hash", entry.hash.hash)
        .With("compact_revision", entry.hash.compact_revision)
        .With("revision", entry.hash.revision);
  }
  for (const NodeId member : divergent)
    RaiseAlarm(member, round.leader_status.leader_ballot, kMaxAlarmAttempts);
}

void CorruptionChecker::RaiseAlarm(NodeId member, const paxos::Ballot& ballot, int attempts_left) {
  const kv::AlarmRequest alarm{.action = kv::AlarmAction::kActivate,
                               .alarm = {member, kv::AlarmType::kCorrupt}};
  // The alarms that clients have raised must not crowd this one out.
  const kv::CommandHeader header{.ballot_round = ballot.round,
                                 .ballot_node = ballot.node,
                                 .allowance = std::numeric_limits<uint32_t>::max()};
  group_->Propose(paxos::CommandKind::kRequest, kv::EncodeCommand(alarm, header),
                  deps_.clock->Monotonic() + kAlarmProposalTimeout,
                  [this, member, ballot, attempts_left](const group::ProposeOutcome& outcome) {
                    AuditRaisedAlarm(*deps_.logger, {member, kv::AlarmType::kCorrupt}, outcome);
                    if (outcome.failure == group::Failure::kNone || attempts_left == 1) return;
                    group_->leader_tasks().RunAfter(kAlarmRetryDelay,
                                                    [this, member, ballot, attempts_left] {
                                                      RaiseAlarm(member, ballot, attempts_left - 1);
                                                    });
                  });
}

absl::StatusOr<kv::HashResponse> HashStore(Backend& backend, kv::Revision revision,
                                           kv::IsCancelled is_cancelled) {
  const auto read_failure = AwaitResult<group::Failure>(
      [&](auto done) { backend.AwaitReadable(backend.Now() + kHashReadTimeout, done); });
  if (read_failure != group::Failure::kNone) {
    return absl::UnavailableError("linearizable read failed on this member");
  }
  std::string lost_key;
  const kv::ReadResult<kv::HashResponse> result =
      kv::HashStore(*backend.View(), revision,
                    {.is_cancelled = is_cancelled, .lost_key = &lost_key}, kv::LostValues::kOmit);
  if (result) return *result;
  if (result.error() == kv::Error::kUnreadable && !lost_key.empty())
    return absl::DataLossError(
        absl::StrCat("a value of key \"", absl::CHexEscape(lost_key), "\" is lost"));
  switch (result.error()) {
    case kv::Error::kCompacted:
    case kv::Error::kFutureRevision:
      return absl::OutOfRangeError(
          absl::StrCat("revision ", revision, " is compacted or not yet applied on this member"));
    case kv::Error::kCancelled:
      return absl::CancelledError("hash request canceled");
    default:
      return kv::ToReadStatus(result.error());
  }
}

absl::Status RunInitialCheck(Backend& backend, PeerClient& peers, Logger& logger,
                             const std::function<bool()>& is_cancelled) {
  if (backend.View()->revision() <= kEmptyStoreRevision) return absl::OkStatus();
  // Catch up first, because the peers may have compacted the revision at which this member stopped.
  // If the read fails, the peers may still be able to hash that revision.
  AwaitResult<group::Failure>(
      [&](auto done) { backend.AwaitReadable(backend.Now() + kInitialCatchUpTimeout, done); });
  const NodeStatus status = backend.Status();
  std::vector<NodeId> other_voters;
  bool is_voter = false;
  for (const Member& member : status.members) {
    if (member.non_voting) continue;
    if (member.id == status.self) {
      is_voter = true;
    } else {
      other_voters.push_back(member.id);
    }
  }
  if (other_voters.empty()) return absl::OkStatus();
  const size_t voter_count = other_voters.size() + (is_voter ? 1 : 0);

  ASSIGN_OR_RETURN(const kv::HashResponse local, HashLatestRevision(backend, is_cancelled));
  if (local.omitted.count > 0) {
    logger.Warn("initial corruption check: skipping lost values")
        .With("lost_values", local.omitted.count)
        .With("key", local.omitted.first_key);
  }
  size_t agreeing = is_voter ? 1 : 0;
  std::map<uint32_t, std::vector<NodeId>> disagreeing;  // By hash.
  for (const NodeId peer : other_voters) {
    const auto hash = AwaitResult<absl::StatusOr<kv::HashResponse>>(
        [&](auto done) { peers.FetchHash({peer, local.revision, is_cancelled}, done); });
    if (is_cancelled()) return absl::CancelledError("shutdown requested");
    if (!hash.ok() || ScopeOf(*hash) != ScopeOf(local)) {
      logger.Warn("initial corruption check: skipping member")
          .With("member", peer)
          .With("reason", hash.ok() ? "different compaction revision, shard map or lost values"
                                    : hash.status().message());
    } else if (hash->hash != local.hash) {
      logger.Error("initial corruption check: hash mismatch").With("member", peer);
      disagreeing[hash->hash].push_back(peer);
    } else if (2 * ++agreeing > voter_count) {
      logger.Info("initial corruption check: this member agrees with a majority")
          .With("agreeing", agreeing)
          .With("voters", voter_count)
          .With("revision", local.revision);
      return absl::OkStatus();
    }
  }
  if (disagreeing.empty()) {
    logger.Warn("initial corruption check is incomplete; too few voters provided a hash");
    return absl::OkStatus();
  }
  const bool is_outvoted = std::ranges::any_of(
      disagreeing, [&](const auto& entry) { return 2 * entry.second.size() > voter_count; });
  return absl::DataLossError(absl::StrCat(
      "the initial corruption check found that this member's data differs from that of member ",
      logger.member_names().NameOf(disagreeing.begin()->second.front()), " at revision ",
      local.revision,
      is_outvoted ? "; replace this member (synodctl member remove and member add)"
                  : "; no majority shows which one is right, so keep the data of both; start the "
                    "other voters and restart this member",
      ", or start it without InitialCorruptCheck to inspect it"));
}

}  // namespace synod::cluster
