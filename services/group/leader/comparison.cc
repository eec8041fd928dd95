#include "services/group/leader/comparison.h"

#include <algorithm>
#include <map>
#include <utility>

#include "services/kv/command.h"

namespace synod::group {
namespace {

// Of one proposal, between two, and how many there are.
constexpr absl::Duration kAnswerTimeout = absl::Seconds(1);
constexpr absl::Duration kHashRetryDelay = absl::Milliseconds(500);
constexpr int kTries = 10;

}  // namespace

std::vector<NodeId> Deviating(absl::Span<const MemberHash> hashes, size_t voters) {
  struct Holders {
    std::vector<NodeId> members;
    size_t votes = 0;
  };
  std::map<kv::Revision, std::map<uint32_t, Holders>> by_floor;
  for (const MemberHash& one : hashes) {
    Holders& holders = by_floor[one.hash.compact_revision][one.hash.hash];
    holders.members.push_back(one.member);
    if (one.votes) ++holders.votes;
  }
  std::vector<NodeId> deviating;
  for (const auto& [floor, by_hash] : by_floor) {
    if (by_hash.size() == 1) continue;
    for (const auto& [hash, holders] : by_hash) {
      if (2 * holders.votes > voters) continue;
      deviating.insert(deviating.end(), holders.members.begin(), holders.members.end());
    }
  }
  std::sort(deviating.begin(), deviating.end());
  return deviating;
}

struct Comparison::Round {
  paxos::ReplicaStatus leading;
  kv::Revision revision = 0;
  std::function<void()> done;
  size_t asked = 0;  // of the members
  std::vector<MemberHash> hashes{};
};

Comparison::Comparison(absl::Duration interval, Group* group, Ask ask)
    : group_(group), around_(group->around()), ask_(std::move(ask)) {
  group_->duties().Every(interval, [this](const paxos::ReplicaStatus& leading, auto done) {
    if (leading.configuration->members().size() < 2) return done();
    const kv::Revision revision = around_.state->View()->revision();
    AskNext(std::make_shared<Round>(Round{leading, revision, std::move(done)}));
  });
}

void Comparison::AskNext(const std::shared_ptr<Round>& round) {
  const auto over = [this, ballot = round->leading.leader_ballot] {
    return !group_->duties().Leads(ballot);
  };
  if (over()) return round->done();
  const std::vector<paxos::ConfigMember>& members = round->leading.configuration->members();
  if (round->asked == members.size()) {
    Judge(*round);
    return round->done();
  }
  const paxos::ConfigMember& member = members[round->asked++];
  ask_({member.id, round->revision, over},
       [this, round, over, &member](const absl::StatusOr<kv::HashResponse>& hash) {
         if (hash.ok()) {
           round->hashes.push_back({member.id, *hash, member.voter});
         } else if (!over()) {
           around_.lines->Warn("a member's data could not be compared")
               .With("node", HexId(member.id))
               .With("why", hash.status().message());
         }
         AskNext(round);
       });
}

void Comparison::Judge(const Round& round) {
  const std::vector<NodeId> deviating =
      Deviating(round.hashes, round.leading.configuration->voters().size());
  if (deviating.empty()) {
    if (round.hashes.size() > 1) {
      around_.lines->Info("members compared: no difference found")
          .With("members", round.hashes.size())
          .With("revision", round.revision);
    }
    return;
  }
  for (const MemberHash& one : round.hashes) {
    around_.lines->Error("members differ: see the CORRUPT alarms")
        .With("node", HexId(one.member))
        .With("hash", one.hash.hash)
        .With("compact_revision", one.hash.compact_revision)
        .With("revision", one.hash.revision);
  }
  for (const NodeId member : deviating) Raise(member, round.leading.leader_ballot, kTries);
}

void Comparison::Raise(NodeId member, const paxos::Ballot& decided, int tries) {
  const kv::AlarmRequest alarm{.action = kv::AlarmAction::kActivate,
                               .alarm = {member, kv::AlarmType::kCorrupt}};
  const kv::CommandHeader header{.ballot_round = decided.round, .ballot_node = decided.node};
  group_->Propose(paxos::CommandKind::kRequest, kv::EncodeCommand(alarm, header),
                  around_.clock->Monotonic() + kAnswerTimeout,
                  [this, member, decided, tries](const ProposeOutcome& outcome) {
                    if (outcome.failure == Failure::kNone || tries == 1) return;
                    group_->duties().After(kHashRetryDelay, [this, member, decided, tries] {
                      Raise(member, decided, tries - 1);
                    });
                  });
}

}  // namespace synod::group
