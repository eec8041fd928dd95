// Fuzzes the decoder for Paxos messages from peers. Every message that the decoder accepts must
// survive an encode/decode round trip.
#include "common/base/check.h"
#include "services/replication/peers/codec/member_codec.h"
#include "services/replication/peers/codec/peer_codec.h"
#include "tests/fuzz/target.h"

namespace synod::fuzz {
namespace peer_messages {

const NodeId kSender(1);
const NodeId kReceiver(2);

std::string Encode(const paxos::Message& message) {
  paxos::v1::Message proto;
  peers::EncodeMessage(message, proto);
  return proto.SerializeAsString();
}

absl::StatusOr<paxos::Message> Decode(absl::string_view bytes) {
  paxos::v1::Message proto;
  if (!proto.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
    return absl::InvalidArgumentError("invalid protobuf message");
  }
  return peers::DecodeMessage(proto, kSender, kReceiver);
}

void DecodeAsMemberChange(absl::string_view input) {
  paxos::v1::ChangeMembersRequest request;
  if (request.ParseFromArray(input.data(), static_cast<int>(input.size()))) {
    peers::DecodeMemberChange(request).IgnoreError();
  }
  paxos::v1::ChangeMembersResponse response;
  if (response.ParseFromArray(input.data(), static_cast<int>(input.size()))) {
    peers::DecodeMemberOutcome(response);
  }
}

void Run(absl::string_view input) {
  DecodeAsMemberChange(input);
  const auto message = Decode(input);
  if (!message.ok()) return;
  paxos::SizeOf(*message);  // Must not crash; the result is unused.
  const std::string bytes = Encode(*message);
  const auto decoded = Decode(bytes);
  SYNOD_CHECK(decoded.ok()) << decoded.status();
  SYNOD_CHECK(decoded->body.index() == message->body.index());
  SYNOD_CHECK(Encode(*decoded) == bytes);
}

std::vector<std::string> Seeds() {
  const paxos::Ballot ballot{3, kSender};
  const paxos::Value value = paxos::Value::FromCommands({{{kSender, 5}, "command"}});
  const std::vector<paxos::MessageBody> bodies = {
      paxos::Prepare{ballot, Slot(2)},
      paxos::Promise{ballot, Slot(2), {{Slot(3), ballot, value}}, Slot(2)},
      paxos::Promise{ballot, Slot(2), {}, Slot(2), {{Slot(3), Slot(9), ballot}}, ballot},
      paxos::Accept{ballot, Slot(4), value, Slot(3)},
      paxos::Heartbeat{ballot, Slot(4), 7, Slot(1), true, Slot(1), true},
      paxos::Forward{ballot, 1, 1, {{{kSender, 6}, "forwarded"}}},
      paxos::CommandsRejected{{6, 7}},
      paxos::Learned{{{Slot(1), paxos::Value()}, {Slot(2), value}}, Slot(9)},
      paxos::Greeting{1, true, 2, true},
      paxos::CatchUpNotice{Slot(1), true},
  };
  std::vector<std::string> seeds;
  for (const paxos::MessageBody& body : bodies) {
    seeds.push_back(Encode({kSender, kReceiver, body}));
  }
  return seeds;
}

}  // namespace peer_messages

const Target kPeerMessages{"peer_messages", peer_messages::Run, peer_messages::Seeds};

}  // namespace synod::fuzz
