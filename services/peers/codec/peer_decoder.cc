// Decodes and validates Paxos messages, which are treated as untrusted input. The fields are
// documented in services/paxos/message.h.
#include <cstdint>
#include <utility>

#include "absl/status/status.h"
#include "absl/strings/str_cat.h"
#include "services/peers/codec/peer_codec.h"

namespace synod::peers {
namespace {

namespace wire = paxos::v1;
using paxos::Ballot;
using paxos::Value;

// Slots and ballot rounds must be below this limit, so that arithmetic on them cannot overflow.
constexpr uint64_t kSlotAndRoundLimit = uint64_t{1} << 62;

// Decodes fields one at a time. If any field is invalid, the whole message is invalid, and `status`
// holds the first error.
class Decoder {
 public:
  absl::Status status;

  Ballot DecodeRequiredBallot(const wire::Ballot& in, const char* field) {
    const Ballot ballot{in.round(), NodeId(in.node())};
    if (!ballot || !ballot.node || in.round() >= kSlotAndRoundLimit)
      Fail(field, "is not a valid ballot");
    return ballot;
  }
  Ballot DecodeOptionalBallot(const wire::Ballot& in, const char* field) {
    return in.round() == 0 && in.node() == 0 ? Ballot() : DecodeRequiredBallot(in, field);
  }
  Slot DecodeRequiredSlot(uint64_t in, const char* field) {
    if (in == 0) Fail(field, "is zero");
    return DecodeOptionalSlot(in, field);
  }
  // Decodes a slot that must be greater than `last`, and updates `last`.
  Slot DecodeNextSlot(uint64_t in, const char* field, Slot& last) {
    const Slot slot = DecodeRequiredSlot(in, field);
    Require(slot > last, field, "is out of order");
    return last = slot;
  }
  Slot DecodeOptionalSlot(uint64_t in, const char* field) {
    if (in >= kSlotAndRoundLimit) Fail(field, "is out of range");
    return Slot(in);
  }
  Value TakeValue(std::string* in, const char* field) {
    absl::StatusOr<Value> value = Value::Parse(std::move(*in));
    if (value.ok()) return *std::move(value);
    Fail(field, value.status().message());
    return Value();
  }
  void Require(bool condition, const char* field, absl::string_view problem) {
    if (!condition) Fail(field, problem);
  }

  paxos::MessageBody DecodeBody(wire::Message& in);

 private:
  void Fail(const char* field, absl::string_view problem) {
    if (!status.ok()) return;
    status = absl::InvalidArgumentError(absl::StrCat("peer message: ", field, " ", problem));
  }

  paxos::Promise DecodePromise(wire::Promise& in);
  paxos::Forward DecodeForward(wire::Forward& in);
  paxos::Learned DecodeLearned(wire::Learned& in);
  paxos::Heartbeat DecodeHeartbeat(const wire::Heartbeat& in);
  paxos::HeartbeatReply DecodeHeartbeatReply(const wire::HeartbeatReply& in);
};

paxos::Promise Decoder::DecodePromise(wire::Promise& in) {
  paxos::Promise out{DecodeRequiredBallot(in.ballot(), "promise.ballot"),
                     DecodeOptionalSlot(in.chosen_through(), "promise.chosen_through"),
                     {},
                     DecodeOptionalSlot(in.reported_above(), "promise.reported_above"),
                     {},
                     DecodeOptionalBallot(in.lost_through(), "promise.lost_through")};
  Require(out.reported_above >= out.chosen_through, "promise.reported_above",
          "is less than chosen_through");
  out.accepted.reserve(static_cast<size_t>(in.accepted_size()));
  Slot last_accepted_slot = out.reported_above;
  for (wire::AcceptedValue& element : *in.mutable_accepted()) {
    const Slot slot = DecodeNextSlot(element.slot(), "promise.accepted.slot", last_accepted_slot);
    out.accepted.push_back({slot, DecodeRequiredBallot(element.ballot(), "promise.accepted.ballot"),
                            TakeValue(element.mutable_value(), "promise.accepted.value")});
  }
  Slot last_withheld_slot = out.reported_above;
  for (const wire::WithheldVotes& element : in.withheld()) {
    const Slot first =
        DecodeNextSlot(element.first(), "promise.withheld.first", last_withheld_slot);
    Require(element.last() >= element.first(), "promise.withheld.last", "is out of order");
    last_withheld_slot = DecodeOptionalSlot(element.last(), "promise.withheld.last");
    const Ballot bound = element.has_bound()
                             ? DecodeRequiredBallot(element.bound(), "promise.withheld.bound")
                             : Ballot::Max();
    out.withheld.push_back({first, last_withheld_slot, bound});
  }
  return out;
}

paxos::Forward Decoder::DecodeForward(wire::Forward& in) {
  paxos::Forward out{
      DecodeRequiredBallot(in.ballot(), "forward.ballot"), in.boot_id(), in.number(), {}};
  Require(in.number() != 0, "forward.number", "is zero");
  Require(in.commands_size() != 0, "forward.commands", "is empty");
  out.commands.reserve(static_cast<size_t>(in.commands_size()));
  for (wire::Command& command : *in.mutable_commands()) {
    Require(command.origin() != 0, "forward.commands.origin", "is zero");
    out.commands.push_back({{NodeId(command.origin()), command.sequence()},
                            std::move(*command.mutable_payload()),
                            command.is_configuration() ? paxos::CommandKind::kConfiguration
                                                       : paxos::CommandKind::kRequest});
  }
  return out;
}

paxos::Learned Decoder::DecodeLearned(wire::Learned& in) {
  paxos::Learned out{{}, DecodeOptionalSlot(in.chosen_through(), "learned.chosen_through")};
  out.values.reserve(static_cast<size_t>(in.values_size()));
  for (wire::ChosenValue& element : *in.mutable_values()) {
    const Slot slot = DecodeRequiredSlot(element.slot(), "learned.values.slot");
    Require(out.values.empty() || slot == out.values.back().slot.next(), "learned.values.slot",
            "is not contiguous");
    out.values.push_back({slot, TakeValue(element.mutable_value(), "learned.values.value")});
  }
  return out;
}

paxos::Heartbeat Decoder::DecodeHeartbeat(const wire::Heartbeat& in) {
  return {DecodeRequiredBallot(in.ballot(), "heartbeat.ballot"),
          DecodeOptionalSlot(in.chosen_through(), "heartbeat.chosen_through"),
          in.read_round(),
          DecodeOptionalSlot(in.truncated_through(), "heartbeat.truncated_through"),
          in.recovery_complete(),
          DecodeOptionalSlot(in.sealed_slot(), "heartbeat.sealed_slot"),
          in.transferring()};
}

paxos::HeartbeatReply Decoder::DecodeHeartbeatReply(const wire::HeartbeatReply& in) {
  return {DecodeRequiredBallot(in.ballot(), "heartbeat_reply.ballot"),
          in.read_round(),
          DecodeOptionalSlot(in.chosen_through(), "heartbeat_reply.chosen_through"),
          DecodeOptionalSlot(in.durable_applied(), "heartbeat_reply.durable_applied"),
          in.incarnation(),
          DecodeOptionalSlot(in.durable_chosen(), "heartbeat_reply.durable_chosen"),
          DecodeOptionalBallot(in.lost_through(), "heartbeat_reply.lost_through"),
          in.forwarding_paused(),
          in.sync_ticks()};
}

paxos::MessageBody Decoder::DecodeBody(wire::Message& in) {
  switch (in.body_case()) {
    case wire::Message::kPreVote:
      return paxos::PreVote{
          DecodeRequiredBallot(in.pre_vote().ballot(), "pre_vote.ballot"),
          DecodeOptionalSlot(in.pre_vote().chosen_through(), "pre_vote.chosen_through")};
    case wire::Message::kPreVoteReply: {
      const auto& body = in.pre_vote_reply();
      return paxos::PreVoteReply{
          DecodeRequiredBallot(body.ballot(), "pre_vote_reply.ballot"), body.granted(),
          DecodeOptionalBallot(body.promised(), "pre_vote_reply.promised"),
          DecodeOptionalSlot(body.chosen_through(), "pre_vote_reply.chosen_through")};
    }
    case wire::Message::kPrepare:
      return paxos::Prepare{
          DecodeRequiredBallot(in.prepare().ballot(), "prepare.ballot"),
          DecodeOptionalSlot(in.prepare().chosen_through(), "prepare.chosen_through")};
    case wire::Message::kPromise:
      return DecodePromise(*in.mutable_promise());
    case wire::Message::kBallotRejected:
      return paxos::BallotRejected{
          DecodeRequiredBallot(in.ballot_rejected().ballot(), "ballot_rejected.ballot"),
          DecodeRequiredBallot(in.ballot_rejected().promised(), "ballot_rejected.promised")};
    case wire::Message::kAccept: {
      auto& body = *in.mutable_accept();
      return paxos::Accept{DecodeRequiredBallot(body.ballot(), "accept.ballot"),
                           DecodeRequiredSlot(body.slot(), "accept.slot"),
                           TakeValue(body.mutable_value(), "accept.value"),
                           DecodeOptionalSlot(body.chosen_through(), "accept.chosen_through")};
    }
    case wire::Message::kAccepted:
      return paxos::Accepted{DecodeRequiredBallot(in.accepted().ballot(), "accepted.ballot"),
                             DecodeRequiredSlot(in.accepted().slot(), "accepted.slot")};
    case wire::Message::kHeartbeat:
      return DecodeHeartbeat(in.heartbeat());
    case wire::Message::kHeartbeatReply:
      return DecodeHeartbeatReply(in.heartbeat_reply());
    case wire::Message::kReadRequest:
      return paxos::ReadRequest{
          DecodeRequiredBallot(in.read_request().ballot(), "read_request.ballot"),
          in.read_request().read_id(), in.read_request().confirms_leader()};
    case wire::Message::kReadReply:
      return paxos::ReadReply{in.read_reply().read_id(),
                              DecodeOptionalSlot(in.read_reply().slot(), "read_reply.slot")};
    case wire::Message::kForward:
      return DecodeForward(*in.mutable_forward());
    case wire::Message::kCommandsRejected:
      return paxos::CommandsRejected{
          {in.commands_rejected().sequences().begin(), in.commands_rejected().sequences().end()}};
    case wire::Message::kLearnRequest:
      return paxos::LearnRequest{
          DecodeOptionalSlot(in.learn_request().first_slot(), "learn_request.first_slot")};
    case wire::Message::kLearned:
      return DecodeLearned(*in.mutable_learned());
    case wire::Message::kSnapshotOffer:
      return paxos::SnapshotOffer{
          DecodeRequiredSlot(in.snapshot_offer().slot(), "snapshot_offer.slot")};
    case wire::Message::kTakeOver:
      return paxos::TakeOver{DecodeRequiredBallot(in.take_over().ballot(), "take_over.ballot")};
    case wire::Message::kGreeting: {
      const auto& body = in.greeting();
      Require(body.incarnation() != 0, "greeting.incarnation", "is zero");
      return paxos::Greeting{body.incarnation(), body.may_vote(), body.receiver_incarnation(),
                             body.response_wanted()};
    }
    case wire::Message::BODY_NOT_SET:
      break;
  }
  Fail("body", "is missing or of an unknown kind");
  return paxos::PreVote();
}

}  // namespace

absl::StatusOr<paxos::Message> DecodeMessage(paxos::v1::Message& in, NodeId from, NodeId to) {
  Decoder decoder;
  decoder.Require(in.group() == kWireGroupNumber, "group", "is not 1");
  paxos::Message message{from, to, decoder.DecodeBody(in)};
  if (!decoder.status.ok()) return decoder.status;
  return message;
}

}  // namespace synod::peers
