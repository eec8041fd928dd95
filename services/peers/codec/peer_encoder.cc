// Implements the encoding functions of peer_codec.h. The messages and their fields are documented
// in services/paxos/message.h.
#include <google/protobuf/io/coded_stream.h>

#include <array>
#include <variant>

#include "services/peers/codec/peer_codec.h"

namespace synod::peers {
namespace {

namespace wire = paxos::v1;
using paxos::Ballot;
using paxos::Value;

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
  void operator()(const paxos::LearnRequest& body) {
    out_.mutable_learn_request()->set_first_slot(body.first_slot.value());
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

using google::protobuf::io::CodedOutputStream;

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
  metadata.AppendToString(&out);
  BeginField(body_field, body_bytes, out);
}

// Protobuf allows fields in any order, so the client data can follow the other fields.
void AppendAccept(const paxos::Accept& body, wire::Accept& metadata, std::string& out) {
  constexpr int kValueField = wire::Accept::kValueFieldNumber;
  const absl::string_view value = body.value.bytes();
  EncodeMetadata(body, &metadata);
  BeginMessage(wire::Message::kAcceptFieldNumber,
               SizeWithField(metadata, kValueField, value.size()), out);
  metadata.AppendToString(&out);
  BeginField(kValueField, value.size(), out);
  out.append(value.data(), value.size());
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
  metadata.AppendToString(&out);
  for (const paxos::Command& command : body.commands) {
    EncodeMetadata(command, &element);
    BeginField(kCommandsField, SizeWithField(element, kPayloadField, command.payload.size()), out);
    element.AppendToString(&out);
    BeginField(kPayloadField, command.payload.size(), out);
    out.append(command.payload);
  }
}

}  // namespace

void EncodeMessage(const paxos::Message& message, paxos::v1::Message& out) {
  out.set_group(kWireGroupNumber);
  std::visit(Encoder(out), message.body);
}

void AppendEnvelope(absl::Span<const paxos::Message> messages, paxos::v1::Envelope& scratch,
                    std::string& out) {
  size_t estimated_bytes = out.size();
  for (const paxos::Message& message : messages) estimated_bytes += SizeOf(message);
  out.reserve(estimated_bytes);
  for (const paxos::Message& message : messages) {
    wire::Message& encoded = *scratch.add_messages();
    if (const auto* accept = std::get_if<paxos::Accept>(&message.body)) {
      AppendAccept(*accept, *encoded.mutable_accept(), out);
    } else if (const auto* forward = std::get_if<paxos::Forward>(&message.body)) {
      AppendForward(*forward, *encoded.mutable_forward(), out);
    } else {
      EncodeMessage(message, encoded);
      BeginField(wire::Envelope::kMessagesFieldNumber, encoded.ByteSizeLong(), out);
      encoded.AppendToString(&out);
    }
  }
}

}  // namespace synod::peers
