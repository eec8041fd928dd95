// The messages and their fields are documented in services/paxos/message.h.
#include "services/replication/peers/codec/peer_codec.h"

#include <google/protobuf/io/coded_stream.h>

#include <array>
#include <utility>
#include <variant>

#include "absl/status/status.h"
#include "absl/strings/str_cat.h"
#include "common/base/check.h"

namespace synod::peers {
namespace {

using google::protobuf::io::CodedOutputStream;
using paxos::Ballot;
using paxos::Value;

namespace wire = paxos::v1;

// Slots and ballot rounds must be below this limit, so that arithmetic on them cannot overflow.
constexpr uint64_t kSlotAndRoundLimit = uint64_t{1} << 62;

void EncodeField(Ballot ballot, wire::Ballot* out) {
  out->set_round(ballot.round);
  out->set_node(ballot.node.value());
}

void EncodeField(const Value& value, std::string* out) {
  out->assign(value.bytes().data(), value.bytes().size());
}

// These overloads encode all fields except the one that holds client data.
void EncodeMetadata(const paxos::Accept& body, wire::Accept* out) {
  EncodeField(body.ballot, out->mutable_ballot());
  out->set_slot(body.slot.value());
  out->set_chosen_through(body.chosen_through.value());
}

void EncodeMetadata(const paxos::Forward& body, wire::Forward* out) {
  EncodeField(body.ballot, out->mutable_ballot());
  out->set_boot_id(body.boot_id);
  out->set_number(body.number);
}

void EncodeMetadata(const paxos::Command& command, wire::Command* out) {
  out->set_origin(command.id.origin.value());
  out->set_sequence(command.id.sequence);
  out->set_checksum(command.checksum);
  out->set_is_configuration(command.kind == paxos::CommandKind::kConfiguration);
}

class Encoder {
 public:
  explicit Encoder(wire::Message& out) : out_(out) {}

  void operator()(const paxos::PreVote& body) {
    auto* out = out_.mutable_pre_vote();
    EncodeField(body.ballot, out->mutable_ballot());
    out->set_chosen_through(body.chosen_through.value());
  }
  void operator()(const paxos::PreVoteReply& body) {
    auto* out = out_.mutable_pre_vote_reply();
    EncodeField(body.ballot, out->mutable_ballot());
    out->set_granted(body.granted);
    if (body.promised) EncodeField(body.promised, out->mutable_promised());
    out->set_chosen_through(body.chosen_through.value());
  }
  void operator()(const paxos::Prepare& body) {
    auto* out = out_.mutable_prepare();
    EncodeField(body.ballot, out->mutable_ballot());
    out->set_chosen_through(body.chosen_through.value());
  }
  void operator()(const paxos::Promise& body) {
    auto* out = out_.mutable_promise();
    EncodeField(body.ballot, out->mutable_ballot());
    out->set_chosen_through(body.chosen_through.value());
    for (const paxos::AcceptedValue& accepted : body.accepted) {
      auto* element = out->add_accepted();
      element->set_slot(accepted.slot.value());
      EncodeField(accepted.ballot, element->mutable_ballot());
      EncodeField(accepted.value, element->mutable_value());
    }
    out->set_reported_above(body.reported_above.value());
    for (const paxos::WithheldVotes& withheld : body.withheld) {
      auto* element = out->add_withheld();
      element->set_first(withheld.first.value());
      element->set_last(withheld.last.value());
      if (withheld.bound != Ballot::Max()) EncodeField(withheld.bound, element->mutable_bound());
    }
    if (body.lost_through) EncodeField(body.lost_through, out->mutable_lost_through());
  }
  void operator()(const paxos::BallotRejected& body) {
    auto* out = out_.mutable_ballot_rejected();
    EncodeField(body.ballot, out->mutable_ballot());
    EncodeField(body.promised, out->mutable_promised());
  }
  void operator()(const paxos::Accept& body) {
    auto* out = out_.mutable_accept();
    EncodeMetadata(body, out);
    EncodeField(body.value, out->mutable_value());
  }
  void operator()(const paxos::Accepted& body) {
    auto* out = out_.mutable_accepted();
    EncodeField(body.ballot, out->mutable_ballot());
    out->set_slot(body.slot.value());
  }
  void operator()(const paxos::Heartbeat& body) {
    auto* out = out_.mutable_heartbeat();
    EncodeField(body.ballot, out->mutable_ballot());
    out->set_chosen_through(body.chosen_through.value());
    out->set_read_round(body.read_round);
    out->set_truncated_through(body.truncated_through.value());
    out->set_recovery_complete(body.recovery_complete);
    out->set_sealed_slot(body.sealed_slot.value());
    out->set_transferring(body.transferring);
  }
  void operator()(const paxos::HeartbeatReply& body) {
    auto* out = out_.mutable_heartbeat_reply();
    EncodeField(body.ballot, out->mutable_ballot());
    out->set_read_round(body.read_round);
    out->set_chosen_through(body.chosen_through.value());
    out->set_durable_applied(body.durable_applied.value());
    out->set_incarnation(body.incarnation);
    out->set_durable_chosen(body.durable_chosen.value());
    if (body.lost_through) EncodeField(body.lost_through, out->mutable_lost_through());
    out->set_forwarding_paused(body.forwarding_paused);
    out->set_sync_ticks(body.sync_ticks);
    if (body.leader_priority != paxos::kDefaultLeaderPriority)
      out->set_leader_priority(body.leader_priority);
    out->set_is_fit_to_lead(body.is_fit_to_lead);
  }
  void operator()(const paxos::ReadRequest& body) {
    auto* out = out_.mutable_read_request();
    EncodeField(body.ballot, out->mutable_ballot());
    out->set_read_id(body.read_id);
    out->set_confirms_leader(body.confirms_leader);
  }
  void operator()(const paxos::ReadReply& body) {
    auto* out = out_.mutable_read_reply();
    out->set_read_id(body.read_id);
    out->set_slot(body.slot.value());
  }
  void operator()(const paxos::Forward& body) {
    auto* out = out_.mutable_forward();
    EncodeMetadata(body, out);
    for (const paxos::Command& command : body.commands) {
      auto* element = out->add_commands();
      EncodeMetadata(command, element);
      element->set_payload(command.payload);
    }
  }
  void operator()(const paxos::CommandsRejected& body) {
    out_.mutable_commands_rejected()->mutable_sequences()->Add(body.sequences.begin(),
                                                               body.sequences.end());
  }
  void operator()(const paxos::CatchUpNotice& body) {
    out_.mutable_catch_up_notice()->set_first_needed(body.first_needed.value());
    out_.mutable_catch_up_notice()->set_pauses_accepts(body.pauses_accepts);
  }
  void operator()(const paxos::LearnRequest& body) {
    out_.mutable_learn_request()->set_first_slot(body.first_slot.value());
    out_.mutable_learn_request()->set_window_bytes(body.window_bytes);
  }
  void operator()(const paxos::Learned& body) {
    auto* out = out_.mutable_learned();
    out->set_chosen_through(body.chosen_through.value());
    for (const paxos::ChosenValue& chosen : body.values) {
      auto* element = out->add_values();
      element->set_slot(chosen.slot.value());
      EncodeField(chosen.value, element->mutable_value());
    }
  }
  void operator()(const paxos::SnapshotOffer& body) {
    out_.mutable_snapshot_offer()->set_slot(body.slot.value());
  }
  void operator()(const paxos::TakeOver& body) {
    EncodeField(body.ballot, out_.mutable_take_over()->mutable_ballot());
  }
  void operator()(const paxos::Greeting& body) {
    auto* out = out_.mutable_greeting();
    out->set_incarnation(body.incarnation);
    out->set_may_vote(body.may_vote);
    out->set_receiver_incarnation(body.receiver_incarnation);
    out->set_response_wanted(body.response_wanted);
  }

 private:
  wire::Message& out_;
};

uint32_t LengthDelimitedTag(int field) {
  return static_cast<uint32_t>(field) << 3 | 2;
}

// Returns the serialized size of a length-delimited field whose contents have `length` bytes.
size_t FieldSize(int field, size_t length) {
  return CodedOutputStream::VarintSize32(LengthDelimitedTag(field)) +
         CodedOutputStream::VarintSize64(length) + length;
}

size_t SizeWithField(const google::protobuf::MessageLite& metadata, int field, size_t length) {
  return metadata.ByteSizeLong() + FieldSize(field, length);
}

// Appends the tag and the length of a field. The caller appends the contents.
void BeginField(int field, size_t length, std::string& out) {
  std::array<uint8_t, 16> prefix;
  uint8_t* end = CodedOutputStream::WriteTagToArray(LengthDelimitedTag(field), prefix.data());
  end = CodedOutputStream::WriteVarint64ToArray(length, end);
  out.append(reinterpret_cast<const char*>(prefix.data()),
             static_cast<size_t>(end - prefix.data()));
}

// Appends an element of Envelope.messages up to the contents of its body.
void BeginMessage(int body_field, size_t body_bytes, std::string& out) {
  wire::Message metadata;
  metadata.set_group(kWireGroupNumber);
  BeginField(wire::Envelope::kMessagesFieldNumber, SizeWithField(metadata, body_field, body_bytes),
             out);
  SYNOD_CHECK(metadata.AppendToString(&out));
  BeginField(body_field, body_bytes, out);
}

// Protobuf allows fields in any order, so the client data can follow the other fields. The caller
// appends the value.
void BeginAccept(const paxos::Accept& body, wire::Accept& metadata, std::string& out) {
  constexpr int kValueField = wire::Accept::kValueFieldNumber;
  const absl::string_view value = body.value.bytes();
  EncodeMetadata(body, &metadata);
  BeginMessage(wire::Message::kAcceptFieldNumber,
               SizeWithField(metadata, kValueField, value.size()), out);
  SYNOD_CHECK(metadata.AppendToString(&out));
  BeginField(kValueField, value.size(), out);
}

void AppendForward(const paxos::Forward& body, wire::Forward& metadata, std::string& out) {
  constexpr int kCommandsField = wire::Forward::kCommandsFieldNumber;
  constexpr int kPayloadField = wire::Command::kPayloadFieldNumber;
  EncodeMetadata(body, &metadata);
  size_t body_bytes = metadata.ByteSizeLong();
  wire::Command element;
  for (const paxos::Command& command : body.commands) {
    EncodeMetadata(command, &element);
    body_bytes +=
        FieldSize(kCommandsField, SizeWithField(element, kPayloadField, command.payload.size()));
  }
  BeginMessage(wire::Message::kForwardFieldNumber, body_bytes, out);
  SYNOD_CHECK(metadata.AppendToString(&out));
  for (const paxos::Command& command : body.commands) {
    EncodeMetadata(command, &element);
    BeginField(kCommandsField, SizeWithField(element, kPayloadField, command.payload.size()), out);
    SYNOD_CHECK(element.AppendToString(&out));
    BeginField(kPayloadField, command.payload.size(), out);
    out.append(command.payload);
  }
}

// The decoding functions treat their input as untrusted.

namespace wire = paxos::v1;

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
                                                       : paxos::CommandKind::kRequest,
                            command.checksum()});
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
          in.sync_ticks(),
          in.has_leader_priority() ? in.leader_priority() : paxos::kDefaultLeaderPriority,
          in.is_fit_to_lead()};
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
    case wire::Message::kCatchUpNotice:
      return paxos::CatchUpNotice{
          DecodeOptionalSlot(in.catch_up_notice().first_needed(), "catch_up_notice.first_needed"),
          in.catch_up_notice().pauses_accepts()};
    case wire::Message::kLearnRequest:
      return paxos::LearnRequest{
          DecodeOptionalSlot(in.learn_request().first_slot(), "learn_request.first_slot"),
          in.learn_request().window_bytes()};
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

void EncodeMessage(const paxos::Message& message, paxos::v1::Message& out) {
  out.set_group(kWireGroupNumber);
  std::visit(Encoder(out), message.body);
}

void AppendEnvelope(absl::Span<const paxos::Message> messages, paxos::v1::Envelope& scratch,
                    ByteQueue& out) {
  for (const paxos::Message& message : messages) {
    std::string bytes;
    wire::Message& encoded = *scratch.add_messages();
    if (const auto* accept = std::get_if<paxos::Accept>(&message.body)) {
      BeginAccept(*accept, *encoded.mutable_accept(), bytes);
      out.Append(std::move(bytes));
      out.Append(accept->value.shared_bytes());
      continue;
    }
    bytes.reserve(SizeOf(message));
    if (const auto* forward = std::get_if<paxos::Forward>(&message.body)) {
      AppendForward(*forward, *encoded.mutable_forward(), bytes);
    } else {
      EncodeMessage(message, encoded);
      BeginField(wire::Envelope::kMessagesFieldNumber, encoded.ByteSizeLong(), bytes);
      SYNOD_CHECK(encoded.AppendToString(&bytes));
    }
    out.Append(std::move(bytes));
  }
}

absl::StatusOr<paxos::Message> DecodeMessage(paxos::v1::Message& in, NodeId from, NodeId to) {
  Decoder decoder;
  decoder.Require(in.group() == kWireGroupNumber, "group", "is not 1");
  paxos::Message message{from, to, decoder.DecodeBody(in)};
  if (!decoder.status.ok()) return decoder.status;
  return message;
}

}  // namespace synod::peers
