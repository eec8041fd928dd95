#include "services/cluster/maintenance/corruption_checker.h"

#include <algorithm>
#include <map>
#include <utility>

#include "services/cluster/maintenance/automatic_changes.h"
#include "services/kv/command/command.h"

namespace synod::cluster {
namespace {

// Retry policy for alarm proposals.
constexpr absl::Duration kAlarmProposalTimeout = absl::Seconds(1);
constexpr absl::Duration kAlarmRetryDelay = absl::Milliseconds(500);
constexpr int kMaxAlarmAttempts = 10;

}  // namespace

std::vector<NodeId> FindDivergentMembers(absl::Span<const MemberHash> hashes, size_t voter_count) {
  struct HashGroup {
    std::vector<NodeId> members;
    size_t num_voters = 0;
  };
  std::map<kv::Revision, std::map<uint32_t, HashGroup>> by_compact_revision;
  for (const MemberHash& entry : hashes) {
    HashGroup& hash_group = by_compact_revision[entry.hash.compact_revision][entry.hash.hash];
    hash_group.members.push_back(entry.member);
    if (entry.is_voter) ++hash_group.num_voters;
  }
  std::vector<NodeId> divergent;
  for (const auto& [compact_revision, by_hash] : by_compact_revision) {
    if (by_hash.size() == 1) continue;
    for (const auto& [hash, hash_group] : by_hash) {
      if (2 * hash_group.num_voters > voter_count) continue;
      divergent.insert(divergent.end(), hash_group.members.begin(), hash_group.members.end());
    }
  }
  std::sort(divergent.begin(), divergent.end());
  return divergent;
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
  group_->leader_tasks().RunEvery(
      interval, [this](const paxos::ReplicaStatus& leader_status, auto done) {
        if (leader_status.configuration->members().size() < 2) return done();
        const kv::Revision revision = deps_.state->View()->revision();
        FetchNextHash(
            std::make_shared<CheckRound>(CheckRound{leader_status, revision, std::move(done)}));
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
    if (round.hashes.size() > 1) {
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
  const kv::CommandHeader header{.ballot_round = ballot.round, .ballot_node = ballot.node};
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

}  // namespace synod::cluster
