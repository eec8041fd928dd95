#include "tests/scenarios/cluster/format.h"

#include <algorithm>
#include <array>
#include <variant>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"

namespace synod::scenarios {
namespace {

using paxos::MessageBody;

// Message type names, in the same order as the alternatives of the MessageBody variant.
constexpr std::array<const char*, std::variant_size_v<MessageBody>> kMessageKindNames = {
    "PreVote",       "PreVoteReply", "Prepare",   "Promise",        "Reject",
    "Accept",        "Accepted",     "Heartbeat", "HeartbeatReply", "ReadRequest",
    "ReadReply",     "Forward",      "Rejection", "LearnRequest",   "Learned",
    "SnapshotOffer", "TakeOver",     "Greeting",  "CatchUpNotice"};

std::string FormatBallotField(const paxos::Ballot& ballot) {
  return absl::StrCat("ballot ", FormatBallot(ballot));
}
std::string FormatChosenThroughField(Slot slot) {
  return absl::StrCat(", chosen through ", slot.value());
}
std::string FormatSlotField(Slot slot) {
  return absl::StrCat("slot ", slot.value());
}
std::string FormatLostThrough(const paxos::Ballot& bound) {
  return absl::StrCat(
      "vote records for unknown slots may be missing (ballot <= ", FormatBallot(bound), ")");
}

// Formats the fields that follow the message type name.
struct MessageFormatter {
  std::string operator()(const paxos::PreVote& pre_vote) const {
    return absl::StrCat(FormatBallotField(pre_vote.ballot),
                        FormatChosenThroughField(pre_vote.chosen_through));
  }
  std::string operator()(const paxos::PreVoteReply& reply) const {
    return absl::StrCat(FormatBallotField(reply.ballot), reply.granted ? ", granted" : ", denied",
                        ", promised ", FormatBallot(reply.promised),
                        FormatChosenThroughField(reply.chosen_through));
  }
  std::string operator()(const paxos::Prepare& prepare) const {
    return absl::StrCat(FormatBallotField(prepare.ballot),
                        FormatChosenThroughField(prepare.chosen_through));
  }
  std::string operator()(const paxos::Promise& promise) const {
    std::string text = absl::StrCat(FormatBallotField(promise.ballot),
                                    FormatChosenThroughField(promise.chosen_through));
    for (const paxos::AcceptedValue& value : promise.accepted) {
      absl::StrAppend(&text, "; accepted ", FormatSlotField(value.slot), " at ",
                      FormatBallot(value.ballot), ": ", FormatValue(value.value));
    }
    for (const paxos::WithheldVotes& votes : promise.withheld) {
      absl::StrAppend(&text, "; ", FormatWithheldVotes(votes));
    }
    if (promise.lost_through) {
      absl::StrAppend(&text, "; ", FormatLostThrough(promise.lost_through));
    }
    return text;
  }
  std::string operator()(const paxos::BallotRejected& reject) const {
    return absl::StrCat(FormatBallotField(reject.ballot), ", promised ",
                        FormatBallot(reject.promised));
  }
  std::string operator()(const paxos::Accept& accept) const {
    return absl::StrCat(FormatBallotField(accept.ballot), ", ", FormatSlotField(accept.slot), ": ",
                        FormatValue(accept.value), FormatChosenThroughField(accept.chosen_through));
  }
  std::string operator()(const paxos::Accepted& accepted) const {
    return absl::StrCat(FormatBallotField(accepted.ballot), ", ", FormatSlotField(accepted.slot));
  }
  std::string operator()(const paxos::Heartbeat& heartbeat) const {
    std::string text = absl::StrCat(FormatBallotField(heartbeat.ballot),
                                    FormatChosenThroughField(heartbeat.chosen_through));
    if (heartbeat.read_round != 0) absl::StrAppend(&text, ", read round ", heartbeat.read_round);
    if (heartbeat.sealed_slot) {
      absl::StrAppend(&text, ", sealed configuration from ",
                      FormatSlotField(heartbeat.sealed_slot));
    }
    if (heartbeat.transferring) absl::StrAppend(&text, ", transferring leadership");
    return text;
  }
  std::string operator()(const paxos::HeartbeatReply& reply) const {
    std::string text = absl::StrCat(FormatBallotField(reply.ballot),
                                    FormatChosenThroughField(reply.chosen_through));
    if (reply.durable_chosen != reply.chosen_through) {
      absl::StrAppend(&text, ", durable through ", reply.durable_chosen.value());
    }
    if (reply.lost_through) {
      absl::StrAppend(&text, ", ", FormatLostThrough(reply.lost_through));
    }
    return absl::StrCat(text, ", read round ", reply.read_round,
                        reply.forwarding_paused ? ", forwarding paused" : "");
  }
  std::string operator()(const paxos::ReadRequest& request) const {
    return absl::StrCat(FormatBallotField(request.ballot),
                        request.confirms_leader ? "" : ", does not confirm the leader");
  }
  std::string operator()(const paxos::ReadReply& reply) const {
    return FormatSlotField(reply.slot);
  }
  std::string operator()(const paxos::Forward& forward) const {
    return absl::StrCat(FormatBallotField(forward.ballot), ": ",
                        FormatValue(paxos::Value::FromCommands(forward.commands)));
  }
  std::string operator()(const paxos::CommandsRejected& rejection) const {
    return absl::StrCat("of commands ", absl::StrJoin(rejection.sequences, ", "));
  }
  std::string operator()(const paxos::LearnRequest& request) const {
    return request.first_slot ? absl::StrCat("from ", FormatSlotField(request.first_slot))
                              : "for a snapshot";
  }
  std::string operator()(const paxos::CatchUpNotice& notice) const {
    if (!notice.first_needed) return "caught up";
    return absl::StrCat("needs ", FormatSlotField(notice.first_needed),
                        notice.pauses_accepts ? ", pauses accepts" : "");
  }
  std::string operator()(const paxos::Learned& learned) const {
    std::vector<std::string> values;
    for (const paxos::ChosenValue& value : learned.values) {
      values.push_back(absl::StrCat(FormatSlotField(value.slot), ": ", FormatValue(value.value)));
    }
    return absl::StrCat(absl::StrJoin(values, "; "),
                        FormatChosenThroughField(learned.chosen_through));
  }
  std::string operator()(const paxos::SnapshotOffer& offer) const {
    return absl::StrCat("through ", FormatSlotField(offer.slot));
  }
  std::string operator()(const paxos::TakeOver& take_over) const {
    return FormatBallotField(take_over.ballot);
  }
  std::string operator()(const paxos::Greeting& greeting) const {
    std::string text = absl::StrCat("incarnation ", greeting.incarnation,
                                    greeting.may_vote ? ", can vote" : ", cannot vote");
    if (greeting.receiver_incarnation != 0) {
      absl::StrAppend(&text, ", receiver incarnation ", greeting.receiver_incarnation);
    }
    return text + (greeting.response_wanted ? ", response requested" : "");
  }
};

struct RecordFormatter {
  std::string operator()(const paxos::PromiseRecord& promise) const {
    return absl::StrCat("its promise for ", FormatBallotField(promise.ballot));
  }
  std::string operator()(const paxos::AcceptedRecord& accepted) const {
    return absl::StrCat("its vote for ", FormatSlotField(accepted.slot), " at ",
                        FormatBallotField(accepted.ballot), ": ", FormatValue(accepted.value));
  }
  std::string operator()(const paxos::LearnedRecord& learned) const {
    return absl::StrCat("the learned value for ", FormatSlotField(learned.slot), ": ",
                        FormatValue(learned.value));
  }
  std::string operator()(const paxos::PeerIncarnationsRecord& record) const {
    std::string names;
    for (const auto& [node, incarnation] : record.incarnations)
      absl::StrAppend(&names, " ", NodeName(node));
    return absl::StrCat("the incarnations of", names);
  }
  std::string operator()(const paxos::MayVoteRecord& /*may_vote*/) const {
    return "its permission to vote";
  }
  std::string operator()(const paxos::RepairedRecord& /*repaired*/) const {
    return "a Repaired record";
  }
};

bool IsPrintable(char c) {
  return absl::ascii_isprint(static_cast<unsigned char>(c));
}

std::string MemberNames(const paxos::Configuration& configuration, bool voters) {
  std::string names;
  for (const paxos::ConfigMember& member : configuration.members()) {
    if (member.voter == voters) absl::StrAppend(&names, " ", NodeName(member.id));
  }
  return names;
}

}  // namespace

std::string NodeName(NodeId node) {
  return absl::StrCat("n", node.value());
}

std::string FormatBallot(const paxos::Ballot& ballot) {
  if (!ballot) return "none";
  return absl::StrCat(ballot.round, ".", ballot.node.value());
}

std::string FormatValue(const paxos::Value& value) {
  if (value.is_no_op()) return "no-op";
  if (value.kind() == paxos::Value::Kind::kConfiguration) {
    const auto change = paxos::ConfigurationChange::Parse(value.configuration().payload);
    if (!change.ok()) return "unparsable configuration";
    const std::string base =
        change->base_slot ? absl::StrCat("the one chosen in ", FormatSlotField(change->base_slot))
                          : "the initial one";
    return absl::StrCat("configuration (", FormatConfiguration(change->next), ") to replace ",
                        base);
  }
  return absl::StrJoin(value.Commands(), ", ", [](std::string* out, const auto& command) {
    const auto& payload = command.payload;
    if (std::all_of(payload.begin(), payload.end(), IsPrintable)) {
      absl::StrAppend(out, payload);
    } else {
      absl::StrAppend(out, NodeName(command.id.origin), "/", command.id.sequence);
    }
  });
}

std::string FormatUnknownVote(const paxos::UnknownVote& vote) {
  if (vote.bound == paxos::Ballot::Max()) {
    return absl::StrCat("the chosen value for ", FormatSlotField(vote.slot), " is missing");
  }
  if (!vote.bound) {
    return absl::StrCat("the chosen value for ", FormatSlotField(vote.slot),
                        " may be missing (no vote record is missing)");
  }
  return absl::StrCat("a vote record for ", FormatSlotField(vote.slot),
                      " may be missing (ballot <= ", FormatBallot(vote.bound), ")");
}

std::string FormatWithheldVotes(const paxos::WithheldVotes& votes) {
  const std::string slots = votes.first == votes.last ? FormatSlotField(votes.first)
                                                      : absl::StrCat("slots ", votes.first.value(),
                                                                     " to ", votes.last.value());
  return absl::StrCat("does not report ", slots,
                      votes.bound == paxos::Ballot::Max()
                          ? std::string(" (any ballot)")
                          : absl::StrCat(" (ballot <= ", FormatBallot(votes.bound), ")"));
}

std::string FormatConfiguration(const paxos::Configuration& configuration) {
  const std::string non_voter_names = MemberNames(configuration, /*voters=*/false);
  return absl::StrCat("voters", MemberNames(configuration, /*voters=*/true),
                      non_voter_names.empty() ? "" : ", non-voting", non_voter_names);
}

const char* KindOf(const MessageBody& body) {
  return kMessageKindNames[body.index()];
}

std::vector<absl::string_view> MessageKinds() {
  return {kMessageKindNames.begin(), kMessageKindNames.end()};
}

Slot SlotOf(const MessageBody& body) {
  return std::visit(
      [](const auto& message) {
        if constexpr (requires { message.slot; }) {
          return message.slot;
        } else {
          return Slot();
        }
      },
      body);
}

std::string FormatMessage(const MessageBody& body) {
  return absl::StrCat(KindOf(body), " ", std::visit(MessageFormatter(), body));
}

std::string FormatRecord(const paxos::Record& record) {
  return std::visit(RecordFormatter(), record);
}

std::string FormatRecoveredState(const paxos::RecoveredState& recovered) {
  Slot chosen_through = recovered.applied;
  for (const paxos::ChosenValue& value : recovered.chosen) {
    if (value.slot == chosen_through.next()) ++chosen_through;
  }
  std::string text = absl::StrCat("recovers: promised ", FormatBallot(recovered.promised),
                                  FormatChosenThroughField(chosen_through));
  if (recovered.votes_discarded_through > recovered.applied) {
    absl::StrAppend(&text, "; the log is truncated through slot ",
                    recovered.votes_discarded_through.value());
  }
  for (const paxos::AcceptedValue& value : recovered.accepted) {
    absl::StrAppend(&text, "; accepted slot ", value.slot.value(), " at ",
                    FormatBallot(value.ballot), ": ", FormatValue(value.value));
  }
  for (const paxos::UnknownVote& vote : recovered.lost_votes) {
    absl::StrAppend(&text, "; ", FormatUnknownVote(vote));
  }
  if (recovered.lost_through) {
    absl::StrAppend(&text, "; ", FormatLostThrough(recovered.lost_through));
  }
  return text + (recovered.may_vote ? "" : "; cannot vote");
}

}  // namespace synod::scenarios
