#include "services/replication/peers/codec/peer_codec.h"

#include <gtest/gtest.h>

#include <functional>
#include <string>
#include <utility>

namespace synod::peers {
namespace {

using paxos::Ballot;
using paxos::Command;
using paxos::CommandKind;
using paxos::Message;
using paxos::MessageBody;
using paxos::Value;

const NodeId kFrom(11);
const NodeId kTo(22);
const Ballot kBallot{7, NodeId(11)};

Value MakeBatch() {
  return Value::FromCommands(
      {{{NodeId(5), 6}, std::string("put\0a", 5)}, {{NodeId(5), 7}, std::string(3000, 'x')}});
}

// Returns at least one message of each type. Together, the messages set every field.
std::vector<MessageBody> AllMessageTypes() {
  return {
      paxos::PreVote{kBallot, Slot(3)},
      paxos::PreVoteReply{kBallot, true, Ballot{6, NodeId(22)}, Slot(4)},
      paxos::PreVoteReply{kBallot, false, Ballot(), Slot()},
      paxos::Prepare{kBallot, Slot(5)},
      paxos::Promise{kBallot, Slot(6), {}, Slot(6)},
      paxos::Promise{kBallot,
                     Slot(6),
                     {},
                     Slot(7),
                     {{Slot(8), Slot(8), kBallot}, {Slot(9), Slot(12), Ballot::Max()}},
                     Ballot{3, NodeId(9)}},
      paxos::Promise{kBallot,
                     Slot(6),
                     {{Slot(7), Ballot{2, NodeId(9)}, MakeBatch()}, {Slot(9), kBallot, Value()}},
                     Slot(6)},
      paxos::BallotRejected{kBallot, Ballot{9, NodeId(22)}},
      paxos::Accept{kBallot, Slot(8), MakeBatch(), Slot(7)},
      paxos::Accept{kBallot, Slot(8),
                    Value::FromCommands({{{NodeId(5), 9}, "change", CommandKind::kConfiguration}}),
                    Slot()},
      paxos::Accepted{kBallot, Slot(8)},
      paxos::Heartbeat{kBallot, Slot(9), 77, Slot(2), true, Slot(3), true},
      paxos::HeartbeatReply{kBallot, 77, Slot(8), Slot(1), ~uint64_t{7}, Slot(6), kBallot, true, 20,
                            /*leader_priority=*/0, true},
      paxos::ReadRequest{kBallot, 123, true},
      paxos::ReadReply{123, Slot(9)},
      paxos::Forward{kBallot, ~uint64_t{0}, 3, {Command{{NodeId(5), 8}, "payload"}}},
      paxos::Forward{
          kBallot, 1, 4, {Command{{NodeId(5), 9}, "change", CommandKind::kConfiguration, 77}}},
      paxos::CommandsRejected{{8, ~uint64_t{0}}},
      paxos::LearnRequest{Slot(1), 1 << 20},
      paxos::LearnRequest{Slot()},
      paxos::CatchUpNotice{Slot(7), true},
      paxos::CatchUpNotice{},
      paxos::SnapshotOffer{Slot(9)},
      paxos::TakeOver{kBallot},
      paxos::Greeting{~uint64_t{5}, true, 6, true},
      paxos::Learned{{{Slot(1), Value()}, {Slot(2), MakeBatch()}}, Slot(30)},
  };
}

Message MakeMessage(MessageBody body) {
  return {kFrom, kTo, std::move(body)};
}

std::string Serialize(const Message& message) {
  paxos::v1::Message out;
  EncodeMessage(message, out);
  return out.SerializeAsString();
}

absl::StatusOr<Message> Parse(const std::string& bytes) {
  paxos::v1::Message in;
  if (!in.ParseFromString(bytes)) return absl::InvalidArgumentError("not a protobuf message");
  return DecodeMessage(in, kFrom, kTo);
}

TEST(PeerCodecTest, EveryMessageTypeRoundTrips) {
  std::vector<bool> is_type_covered(std::variant_size_v<MessageBody>, false);
  for (const MessageBody& body : AllMessageTypes()) {
    is_type_covered[body.index()] = true;
    const std::string bytes = Serialize(MakeMessage(body));
    const absl::StatusOr<Message> decoded = Parse(bytes);
    ASSERT_TRUE(decoded.ok()) << body.index() << ": " << decoded.status();
    EXPECT_EQ(decoded->from, kFrom);
    EXPECT_EQ(decoded->to, kTo);
    EXPECT_EQ(decoded->body.index(), body.index());
    // Re-encoding must give the same bytes, which shows that no field was lost or changed.
    EXPECT_EQ(Serialize(*decoded), bytes) << body.index();
  }
  EXPECT_EQ(is_type_covered, std::vector<bool>(is_type_covered.size(), true))
      << "AllMessageTypes() is missing a message type";
}

TEST(PeerCodecTest, AppendEnvelopeIsEquivalentToEncodeMessage) {
  std::vector<Message> messages;
  for (const MessageBody& body : AllMessageTypes()) messages.push_back(MakeMessage(body));
  // Each of the nested lengths grows from one byte to two somewhere in this range.
  for (size_t size = 0; size < 130; ++size) {
    const std::vector<Command> commands = {{{kFrom, size}, std::string(size, 'x')}};
    messages.push_back(MakeMessage(paxos::Forward{kBallot, 1, 2, commands}));
    messages.push_back(
        MakeMessage(paxos::Accept{kBallot, Slot(8), Value::FromCommands(commands), Slot(7)}));
  }
  paxos::v1::Envelope expected;
  for (const Message& message : messages) EncodeMessage(message, *expected.add_messages());

  paxos::v1::Envelope scratch;
  ByteQueue bytes;
  AppendEnvelope(messages, scratch, bytes);
  paxos::v1::Envelope parsed;
  ASSERT_TRUE(parsed.ParseFromString(std::string(bytes.Flatten())));
  EXPECT_EQ(parsed.SerializeAsString(), expected.SerializeAsString());
}

TEST(PeerCodecTest, PreservesAcceptFields) {
  const auto decoded =
      Parse(Serialize(MakeMessage(paxos::Accept{kBallot, Slot(8), MakeBatch(), Slot(7)})));
  ASSERT_TRUE(decoded.ok());
  const auto& accept = std::get<paxos::Accept>(decoded->body);
  EXPECT_EQ(accept.ballot, kBallot);
  EXPECT_EQ(accept.slot, Slot(8));
  EXPECT_EQ(accept.chosen_through, Slot(7));
  EXPECT_EQ(accept.value, MakeBatch());
}

struct InvalidMessageCase {
  const char* name;
  MessageBody body;                                  // A valid message body.
  std::function<void(paxos::v1::Message&)> corrupt;  // Makes the encoded message invalid.
};

TEST(PeerCodecTest, RejectsInvalidMessages) {
  constexpr uint64_t kHugeNumber = uint64_t{1} << 62;
  const MessageBody accept = paxos::Accept{kBallot, Slot(8), MakeBatch(), Slot(7)};
  const MessageBody promise = paxos::Promise{
      kBallot, Slot(6), {{Slot(8), kBallot, Value()}, {Slot(10), kBallot, Value()}}, Slot(7)};
  const MessageBody promise_with_withheld_votes =
      paxos::Promise{// Withheld votes are reported only as slot ranges (paxos::WithheldVotes).
                     kBallot,
                     Slot(6),
                     {},
                     Slot(7),
                     {{Slot(8), Slot(9), kBallot}, {Slot(10), Slot(10), kBallot}}};
  const MessageBody learned = paxos::Learned{{{Slot(1), Value()}, {Slot(2), Value()}}, Slot(3)};
  const MessageBody forward = paxos::Forward{kBallot, 1, 3, {Command{{NodeId(5), 8}, "p"}}};
  const InvalidMessageCase cases[] = {
      {"no Paxos group ID", accept, [](auto& m) { m.set_group(0); }},
      {"wrong Paxos group ID", accept, [](auto& m) { m.set_group(2); }},
      {"no body", accept, [](auto& m) { m.clear_body(); }},
      {"no ballot", accept, [](auto& m) { m.mutable_accept()->clear_ballot(); }},
      {"ballot without round", accept,
       [](auto& m) { m.mutable_accept()->mutable_ballot()->set_round(0); }},
      {"ballot without node", accept,
       [](auto& m) { m.mutable_accept()->mutable_ballot()->set_node(0); }},
      {"huge round", accept,
       [](auto& m) { m.mutable_accept()->mutable_ballot()->set_round(kHugeNumber); }},
      {"no slot", accept, [](auto& m) { m.mutable_accept()->set_slot(0); }},
      {"huge slot", accept, [](auto& m) { m.mutable_accept()->set_slot(kHugeNumber); }},
      {"huge chosen_through", accept,
       [](auto& m) { m.mutable_accept()->set_chosen_through(~0ull); }},
      {"no value", accept, [](auto& m) { m.mutable_accept()->clear_value(); }},
      {"bad value kind", accept, [](auto& m) { m.mutable_accept()->set_value("\x7f"); }},
      {"truncated value", accept, [](auto& m) { m.mutable_accept()->mutable_value()->pop_back(); }},
      {"promised ballot without node", paxos::PreVoteReply{kBallot, true, kBallot, Slot(4)},
       [](auto& m) { m.mutable_pre_vote_reply()->mutable_promised()->set_node(0); }},
      {"ballot rejection without promise", paxos::BallotRejected{kBallot, kBallot},
       [](auto& m) { m.mutable_ballot_rejected()->clear_promised(); }},
      {"promise with a vote below the reported range", promise,
       [](auto& m) { m.mutable_promise()->set_reported_above(8); }},
      {"promise with a reported range below chosen_through", promise,
       [](auto& m) { m.mutable_promise()->set_reported_above(5); }},
      {"promise out of order", promise,
       [](auto& m) { m.mutable_promise()->mutable_accepted(1)->set_slot(8); }},
      {"promise without ballot", promise,
       [](auto& m) { m.mutable_promise()->mutable_accepted(1)->clear_ballot(); }},
      {"promise with bad value", promise,
       [](auto& m) { m.mutable_promise()->mutable_accepted(1)->set_value(""); }},
      {"promise with overlapping withheld ranges", promise_with_withheld_votes,
       [](auto& m) { m.mutable_promise()->mutable_withheld(1)->set_first(9); }},
      {"promise with an inverted withheld range", promise_with_withheld_votes,
       [](auto& m) { m.mutable_promise()->mutable_withheld(1)->set_last(9); }},
      {"promise with an unbounded withheld range", promise_with_withheld_votes,
       [](auto& m) { m.mutable_promise()->mutable_withheld(1)->set_last(kHugeNumber); }},
      {"promise with a withheld vote below the reported range", promise_with_withheld_votes,
       [](auto& m) { m.mutable_promise()->mutable_withheld(0)->set_first(7); }},
      {"learned with a gap", learned,
       [](auto& m) { m.mutable_learned()->mutable_values(1)->set_slot(3); }},
      {"learned slot zero", learned,
       [](auto& m) { m.mutable_learned()->mutable_values(0)->set_slot(0); }},
      {"forward without commands", forward, [](auto& m) { m.mutable_forward()->clear_commands(); }},
      {"forward without sequence number", forward,
       [](auto& m) { m.mutable_forward()->set_number(0); }},
      {"forward without origin", forward,
       [](auto& m) { m.mutable_forward()->mutable_commands(0)->set_origin(0); }},
      {"greeting without incarnation", paxos::Greeting{5, true, 6, true},
       [](auto& m) { m.mutable_greeting()->set_incarnation(0); }},
  };
  for (const InvalidMessageCase& test_case : cases) {
    paxos::v1::Message encoded;
    EncodeMessage(MakeMessage(test_case.body), encoded);
    paxos::v1::Message valid_message = encoded;
    EXPECT_TRUE(DecodeMessage(valid_message, kFrom, kTo).ok()) << test_case.name;
    test_case.corrupt(encoded);
    EXPECT_EQ(DecodeMessage(encoded, kFrom, kTo).status().code(),
              absl::StatusCode::kInvalidArgument)
        << test_case.name;
  }
}

TEST(PeerCodecTest, RejectsTruncatedAndUnknownMessages) {
  // A message must be rejected no matter where it is truncated.
  const std::string encoded =
      Serialize(MakeMessage(paxos::Accept{kBallot, Slot(8), MakeBatch(), Slot(7)}));
  for (size_t size = 0; size < encoded.size(); size += 7) {
    EXPECT_EQ(Parse(encoded.substr(0, size)).status().code(), absl::StatusCode::kInvalidArgument)
        << size;
  }
  // Simulate a message type from a future release, with field number 99 and a one-byte body.
  const std::string unknown_message("\x08\x01\x9a\x06\x01x", 6);
  const absl::Status status = Parse(unknown_message).status();
  EXPECT_EQ(status.code(), absl::StatusCode::kInvalidArgument);
  EXPECT_NE(status.message().find("unknown kind"), absl::string_view::npos) << status;
}

TEST(PeerCodecTest, SizeOfApproximatesWireSize) {
  for (const MessageBody& body : AllMessageTypes()) {
    const size_t exact_bytes = Serialize(MakeMessage(body)).size();
    const size_t estimated_bytes = SizeOf(MakeMessage(body));
    EXPECT_GE(estimated_bytes, exact_bytes) << body.index();
    EXPECT_LE(estimated_bytes, exact_bytes + 200) << body.index();
  }
}

}  // namespace
}  // namespace synod::peers
