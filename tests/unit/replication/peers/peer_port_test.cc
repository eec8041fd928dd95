// Tests for the peer port, using a raw client that violates the protocol.
#include <gtest/gtest.h>

#include <atomic>
#include <functional>
#include <memory>
#include <string>

#include "absl/strings/str_cat.h"
#include "common/grpc/message_reader.h"
#include "services/replication/peers/codec/peer_codec.h"
#include "services/replication/peers/hello.h"
#include "services/replication/peers/peer_connection.h"
#include "tests/support/await.h"
#include "tests/support/http2/raw_peer.h"
#include "tests/unit/replication/peers/peer_node.h"

namespace synod::peers {
namespace {

class PeerPortTest : public ::testing::Test {
 protected:
  PeerPortTest() { node_.transport().SetPeers({{kCaller, {kUnreachableUrl}}}, 1); }

  static paxos::v1::Envelope Hello() {
    paxos::v1::Envelope envelope;
    envelope.mutable_hello()->set_cluster_id(kCluster.value());
    envelope.mutable_hello()->set_from(kCaller.value());
    envelope.mutable_hello()->set_to(2);
    envelope.mutable_hello()->set_protocol_version(kPeerProtocolVersion);
    envelope.mutable_hello()->set_min_cluster_version(1);
    envelope.mutable_hello()->set_max_cluster_version(1);
    return envelope;
  }

  // Returns the frame for a message that follows `index` others on its stream.
  static std::string Frame(const google::protobuf::MessageLite& message, uint64_t index = 0) {
    return SealFrame(UnsealedFrame(message), static_cast<uint32_t>(index));
  }

  static paxos::v1::Envelope AddMemberRequest(uint64_t id) {
    paxos::v1::Envelope envelope;
    envelope.mutable_request()->set_id(id);
    envelope.mutable_request()->mutable_change_members()->mutable_add()->add_peer_urls(
        "http://a:1");
    return envelope;
  }

  int32_t Open(const std::string& path, const std::string& body, bool end = false) {
    return raw_client_->Request({{":method", "POST"},
                                 {":scheme", "http"},
                                 {":path", path},
                                 {":authority", "peer"},
                                 {"content-type", "application/grpc"}},
                                body, end);
  }

  // Completes the handshake and returns the ID of the Exchange stream, which carries the Paxos
  // messages.
  int32_t Handshake() {
    const int32_t exchange_stream = Open(kExchangePath, Frame(Hello()));
    EXPECT_TRUE(RunUntil([&] { return !raw_client_->stream(exchange_stream).data.empty(); }));
    snapshot_stream_ = Open(kSnapshotsPath, "");
    EXPECT_TRUE(test::SyncWithServer(*raw_client_));
    EXPECT_TRUE(node_.AwaitLink(kCaller, absl::StatusCode::kOk));
    return exchange_stream;
  }

  absl::Status AwaitStatus(int32_t id) {
    const test::RawStream& stream = raw_client_->stream(id);
    if (!RunUntil([&] { return stream.ended; })) return absl::UnknownError("the stream is open");
    const auto field = [&](const char* name) { return stream.Header(name) + stream.Trailer(name); };
    return {static_cast<absl::StatusCode>(std::stoi(field("grpc-status"))), field("grpc-message")};
  }

  bool RunUntil(const std::function<bool()>& done) {
    return test::RunUntil({raw_client_.get()}, done, kPeerTestTimeout);
  }

  static constexpr NodeId kCaller{1};  // The member that the raw client claims to be.
  const std::shared_ptr<const HugeSnapshot> snapshot_ = std::make_shared<const HugeSnapshot>();
  std::atomic<kv::ClusterVersion> cluster_version_{kv::kInitialClusterVersion};
  PeerNode node_{2, [this](PeerTransportOptions& options) {
                   options.open_snapshot = [this](Slot, uint64_t) { return snapshot_; };
                   options.cluster_version = [this] { return cluster_version_.load(); };
                 }};
  int32_t snapshot_stream_ = 0;  // ID of the snapshot stream. Set by Handshake().
  const std::unique_ptr<test::RawPeer> raw_client_ =
      test::RawPeer::Connect(node_.transport().port());
};

TEST_F(PeerPortTest, RejectsOversizedMessageBeforeHello) {
  std::string prefix;
  AddGrpcPrefix(kMaxHelloBytes + 1, prefix);
  EXPECT_TRUE(absl::IsResourceExhausted(AwaitStatus(Open(kExchangePath, prefix))));
  EXPECT_TRUE(absl::IsResourceExhausted(AwaitStatus(Open(kJoinPath, prefix))));
  EXPECT_TRUE(absl::IsFailedPrecondition(AwaitStatus(Open(kSnapshotsPath, prefix))));
}

TEST_F(PeerPortTest, ClosesOnlyConnectionsWithIncompleteHandshake) {
  Handshake();
  const auto idle_client = test::RawPeer::Connect(node_.transport().port());
  EXPECT_TRUE(test::RunUntil(
      {raw_client_.get(), idle_client.get()}, [&] { return idle_client->closed(); },
      kPeerTestTimeout));
  EXPECT_TRUE(test::SyncWithServer(*raw_client_));
  EXPECT_TRUE(node_.link_status(kCaller).ok());
}

TEST_F(PeerPortTest, HelloAloneDoesNotReplaceOpenConnection) {
  PeerNode member(kCaller.value());
  ASSERT_TRUE(ConnectOneWay(member, node_));
  const int32_t exchange_stream = Open(kExchangePath, Frame(Hello()));
  ASSERT_TRUE(RunUntil([&] { return !raw_client_->stream(exchange_stream).data.empty(); }));
  node_.transport().Send({Heartbeat(node_.id(), kCaller, 1)});
  EXPECT_TRUE(member.AwaitReceived(1));
}

TEST_F(PeerPortTest, RejectsRequestsBeforeHandshake) {
  node_.BecomeLeader();
  paxos::v1::Envelope request = AddMemberRequest(1);
  request.mutable_request()->set_timeout_ms(1000);
  EXPECT_FALSE(AwaitStatus(Open(kExchangePath, Frame(request))).ok());
  EXPECT_FALSE(AwaitStatus(Open(kSnapshotsPath, Frame(request))).ok());
  EXPECT_FALSE(AwaitStatus(Open(kExchangePath, Frame(Hello()) + Frame(request, 1))).ok());
  EXPECT_EQ(node_.change_timeout(), absl::ZeroDuration());
}

TEST_F(PeerPortTest, RejectsProtocolVersionMismatch) {
  const absl::Status expected = absl::FailedPreconditionError(
      absl::StrCat("peer protocol mismatch: node n2 uses version ", kPeerProtocolVersion,
                   " and its peer uses version 9; different major releases, such as Synod 1.x and "
                   "2.0, cannot share a cluster (see docs/operating/upgrade.md)"));
  paxos::v1::Envelope hello = Hello();
  hello.mutable_hello()->set_protocol_version(9);
  EXPECT_EQ(AwaitStatus(Open(kExchangePath, Frame(hello))), expected);
  paxos::v1::JoinRequest join;
  join.set_protocol_version(9);
  EXPECT_EQ(AwaitStatus(Open(kJoinPath, Frame(join), /*end=*/true)), expected);
}

TEST_F(PeerPortTest, RejectsPeerWithoutChecksums) {
  const absl::Status expected = absl::FailedPreconditionError(
      "peer protocol mismatch: the caller sends no checksums; Synod 1.x cannot share a cluster "
      "with later releases (see docs/operating/upgrade.md)");
  EXPECT_EQ(AwaitStatus(Open(kExchangePath, GrpcFrame(Hello()))), expected);
  paxos::v1::JoinRequest join;
  join.set_protocol_version(9);
  EXPECT_EQ(AwaitStatus(Open(kJoinPath, GrpcFrame(join), /*end=*/true)), expected);
}

TEST_F(PeerPortTest, RejectsPeerThatDoesNotSupportClusterVersion) {
  cluster_version_ = 2;
  const absl::Status expected = absl::FailedPreconditionError(
      "node n2 rejected the connection: the cluster version is 2, but the other node runs a "
      "release that supports at most version 1; upgrade that node");
  EXPECT_EQ(AwaitStatus(Open(kExchangePath, Frame(Hello()))), expected);
  paxos::v1::JoinRequest join;
  join.set_protocol_version(kPeerProtocolVersion);
  join.set_max_cluster_version(1);
  EXPECT_EQ(AwaitStatus(Open(kJoinPath, Frame(join), /*end=*/true)), expected);

  cluster_version_ = 1;
  Handshake();
  EXPECT_EQ(node_.metadata(kCaller).supported_versions, (kv::ClusterVersionRange{1, 1}));
}

TEST_F(PeerPortTest, DiscardsEntireEnvelopeIfOneMessageIsInvalid) {
  const int32_t exchange_stream = Handshake();
  paxos::v1::Envelope invalid_envelope;
  EncodeMessage(Heartbeat(kCaller, node_.id(), 1), *invalid_envelope.add_messages());
  invalid_envelope.add_messages()->set_group(1);  // Invalid because it has no body.
  raw_client_->Send(exchange_stream, Frame(invalid_envelope, 1), /*end=*/false);
  EXPECT_TRUE(absl::IsInvalidArgument(AwaitStatus(exchange_stream)));
  EXPECT_TRUE(node_.received().empty());
}

// The client simulates a slow network by not reading from its socket.
TEST_F(PeerPortTest, HeartbeatOvertakesQueuedSnapshotData) {
  constexpr uint64_t kChunkCount = 8;
  raw_client_->SendSettings({{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, 64 << 20}});
  raw_client_->IncreaseConnectionWindow(64 << 20);
  const int32_t exchange_stream = Handshake();
  const size_t hello_bytes = raw_client_->stream(exchange_stream).data.size();
  paxos::v1::Envelope envelope;
  envelope.mutable_request()->mutable_open_snapshot();
  for (uint64_t id = 1; id <= 1 + kChunkCount; ++id) {
    envelope.mutable_request()->set_id(id);
    raw_client_->Send(snapshot_stream_, Frame(envelope, id - 1), /*end=*/false);
    envelope.mutable_request()->mutable_read_snapshot();
  }
  raw_client_->Step(/*timeout_ms=*/0);
  ASSERT_TRUE(testing::Await(kPeerTestTimeout,
                             [&] { return snapshot_->read_count.load() == int{kChunkCount}; }));
  // SetPeers() synchronizes with the event loop, so the chunks are queued before the heartbeat.
  node_.transport().SetPeers({{kCaller, {kUnreachableUrl}}}, 1);
  node_.transport().Send({Heartbeat(node_.id(), kCaller, 1)});
  node_.transport().SetPeers({{kCaller, {kUnreachableUrl}}}, 1);

  // Count the snapshot bytes that arrive before the heartbeat.
  size_t bytes_before_heartbeat = 0;
  ASSERT_TRUE(RunUntil([&] {
    if (raw_client_->stream(exchange_stream).data.size() > hello_bytes) return true;
    bytes_before_heartbeat = raw_client_->stream(snapshot_stream_).data.size();
    return false;
  }));
  EXPECT_LT(bytes_before_heartbeat, size_t{1} << 20);
}

TEST_F(PeerPortTest, LimitsConcurrentCallsPerPeer) {
  node_.BecomeLeader();
  node_.HoldChanges();
  const int32_t exchange_stream = Handshake();
  for (uint64_t id = 1; id <= 100; ++id) {
    raw_client_->Send(exchange_stream, Frame(AddMemberRequest(id), id), /*end=*/false);
  }
  EXPECT_TRUE(RunUntil([&] {
    return raw_client_->stream(exchange_stream).data.find("too many calls in progress") !=
           std::string::npos;
  }));
}

TEST_F(PeerPortTest, CapsCallTimeout) {
  node_.BecomeLeader();
  const int32_t exchange_stream = Handshake();
  paxos::v1::Envelope request = AddMemberRequest(1);
  request.mutable_request()->set_timeout_ms(~uint64_t{0});
  raw_client_->Send(exchange_stream, Frame(request, 1), /*end=*/false);
  ASSERT_TRUE(test::SyncWithServer(*raw_client_));
  EXPECT_EQ(node_.change_timeout(), absl::Minutes(5));
}

TEST(FrameChecksumTest, PiecesGiveSameFrameAsContiguousBytes) {
  for (const size_t bytes : {0, 100, 100'000}) {
    const std::string value(bytes, 'v');
    ByteQueue fields;
    fields.Append(absl::string_view("before"));
    fields.Append(SharedBytes(value));
    fields.Append(absl::string_view("after"));
    EXPECT_EQ(SealFields(std::move(fields), /*index=*/7).Flatten(),
              SealFrame(std::string(kFrameHeaderBytes, '\0') + "before" + value + "after", 7));
  }
}

TEST(FrameChecksumTest, DetectsEveryFlippedBitAndLostMessage) {
  paxos::v1::Envelope envelope;
  envelope.mutable_response()->mutable_snapshot_chunk()->set_data("balance=1000");
  const std::string message = SealFrame(UnsealedFrame(envelope)).substr(kGrpcPrefixBytes);
  for (size_t bit = 0; bit < 8 * message.size(); ++bit) {
    std::string damaged = message;
    damaged[bit / 8] = static_cast<char>(damaged[bit / 8] ^ (1 << bit % 8));
    EXPECT_EQ(VerifyFirstMessage(damaged), DamagedMessageError()) << bit;
  }
  EXPECT_TRUE(IsIntactMessage(message));
  EXPECT_FALSE(IsIntactMessage(message, /*index=*/1));
  EXPECT_FALSE(IsIntactMessage(envelope.SerializeAsString()));
}

TEST_F(PeerPortTest, RejectsDamagedHelloAndJoinRequest) {
  std::string frame = SealFrame(UnsealedFrame(Hello()));
  frame.back() ^= 1;
  EXPECT_EQ(AwaitStatus(Open(kExchangePath, frame)), DamagedMessageError());
  EXPECT_EQ(AwaitStatus(Open(kJoinPath, frame, /*end=*/true)), DamagedMessageError());
}

// The parameter is the offset of the damaged byte in a frame.
class DamagedFrameTest : public PeerPortTest, public ::testing::WithParamInterface<size_t> {};

TEST_P(DamagedFrameTest, ClosesConnectionWithoutDeliveringCommand) {
  const int32_t exchange_stream = Handshake();
  paxos::v1::Envelope envelope;
  EncodeMessage(Accept(kCaller, node_.id(), 1000), *envelope.add_messages());
  std::string damaged = SealFrame(UnsealedFrame(envelope), 2);
  damaged[GetParam()] ^= 8;
  raw_client_->Send(exchange_stream, SealFrame(UnsealedFrame(envelope), 1) + damaged,
                    /*end=*/false);
  EXPECT_EQ(AwaitStatus(exchange_stream), DamagedMessageError());
  EXPECT_EQ(node_.received().size(), 1u);
}

INSTANTIATE_TEST_SUITE_P(LengthTagAndValue, DamagedFrameTest,
                         ::testing::Values(size_t{1}, kGrpcPrefixBytes, size_t{500}));

}  // namespace
}  // namespace synod::peers
