#include "services/peers/peer_service.h"

#include <array>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/grpc/message_reader.h"
#include "google/protobuf/arena.h"
#include "services/peers/member_codec.h"
#include "services/peers/peer_codec.h"

namespace synod::peers {
namespace {

// Sent at the same time.
constexpr int kMaxSnapshotStreams = 4;

// Asked for and not begun: one is made at a time.
constexpr size_t kMaxQueuedHashes = 2;

bool Parse(absl::string_view bytes, google::protobuf::MessageLite& message) {
  return message.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
}

absl::Status Unreadable() {
  return absl::InvalidArgumentError("the request cannot be parsed");
}

}  // namespace

// A unary call. The service answers it, at once or later and from any thread.
template <class Request, class Response>
class PeerCall final : public GrpcCall {
 public:
  using Method = void (PeerService::*)(PeerCall*);

  PeerCall(const GrpcStart& start, PeerService* service, Method method)
      : GrpcCall(start), service_(service), method_(method) {}

  const Request& request() const { return request_; }
  Response& response() { return response_; }
  bool given_up() const { return cancelled(); }

  // The call must not be touched afterwards.
  void Answer(const absl::Status& status) {
    Finish(status, {}, status.ok() ? GrpcFrame(response_) : std::string());
  }

 private:
  void OnMessage(absl::string_view bytes) override { parsed_ = Parse(bytes, request_); }
  void OnHalfClose() override {
    if (!parsed_) return Answer(Unreadable());
    begun_ = true;
    (service_->*method_)(this);
  }
  void OnCancel() override {
    if (!begun_) Answer(absl::CancelledError());
  }

  PeerService* const service_;
  const Method method_;
  Request request_;
  Response response_;
  bool parsed_ = false;
  bool begun_ = false;
};

// Messages of one peer. A receiver that is slow slows the peer down instead of filling up: the loop
// reads nothing meanwhile.
class PeerService::Stream final : public GrpcCall {
 public:
  Stream(const GrpcStart& start, PeerService* service)
      : GrpcCall(start), service_(service), arena_(block_.data(), block_.size()) {}

  ~Stream() override {
    if (from_) service_->Remove(from_, this);
  }

  void End(const absl::Status& status) {
    if (!std::exchange(ended_, true)) Finish(status);
  }

 private:
  void OnMessage(absl::string_view bytes) override {
    // Into memory that is used again for the next.
    arena_.Reset();
    auto* envelope = google::protobuf::Arena::CreateMessage<paxos::v1::Envelope>(&arena_);
    absl::Status status = Unreadable();
    if (Parse(bytes, *envelope)) status = from_ ? Deliver(*envelope) : Greet(envelope->hello());
    if (!status.ok()) End(status);
  }
  void OnHalfClose() override { End(absl::OkStatus()); }
  void OnCancel() override { End(absl::CancelledError()); }

  absl::Status Greet(const paxos::v1::Hello& hello) {
    if (absl::Status status = service_->Admit(hello, this); !status.ok()) return status;
    from_ = NodeId(hello.from());
    service_->options_.peer_introduced(
        from_, {hello.name(), {hello.client_urls().begin(), hello.client_urls().end()}});
    Send(GrpcFrame(paxos::v1::Welcome()));
    return absl::OkStatus();
  }

  absl::Status Deliver(paxos::v1::Envelope& envelope) {
    std::vector<paxos::Message> messages;
    messages.reserve(static_cast<size_t>(envelope.messages_size()));
    for (paxos::v1::Message& encoded : *envelope.mutable_messages()) {
      absl::StatusOr<paxos::Message> message =
          DecodeMessage(encoded, from_, service_->options_.self);
      if (!message.ok()) return message.status();
      messages.push_back(*std::move(message));
    }
    if (!messages.empty()) service_->receiver_(std::move(messages));
    return absl::OkStatus();
  }

  PeerService* const service_;
  alignas(8) std::array<char, 4096> block_;  // enough for the envelopes of a quiet moment
  google::protobuf::Arena arena_;
  NodeId from_;  // NodeId() until the hello is accepted
  bool ended_ = false;
};

// Sends a snapshot's files from a place on, as fast as the other side reads and no faster. Disks
// are read on a thread of the pool: one step of work at a time, whose outcome comes back to the
// loop.
class PeerService::SnapshotStream final : public GrpcCall {
 public:
  SnapshotStream(const GrpcStart& start, PeerService* service)
      : GrpcCall(start), service_(service) {
    ++service_->snapshot_streams_;
  }
  ~SnapshotStream() override { --service_->snapshot_streams_; }

 private:
  // The next chunk; nothing behind the last.
  using Step = absl::StatusOr<std::optional<std::string>>;

  void OnMessage(absl::string_view bytes) override { parsed_ = Parse(bytes, request_); }
  void OnHalfClose() override {
    if (!parsed_) return Finish(Unreadable());
    if (service_->snapshot_streams_ > kMaxSnapshotStreams) return Refuse();
    if (auto status = service_->CheckProtocol(request_.protocol_version()); !status.ok()) {
      return Finish(status);
    }
    if (ClusterId(request_.cluster_id()) != service_->options_.cluster ||
        service_->members_.count(NodeId(request_.from())) == 0) {
      return Finish(absl::FailedPreconditionError("no snapshot for a stranger"));
    }
    at_ = {request_.snapshot(), request_.file(), request_.offset()};
    Work(&SnapshotStream::Open);
  }
  void OnAllSent() override { Work(&SnapshotStream::ReadNext); }
  void OnCancel() override {
    if (!working_) Finish(absl::CancelledError("the receiver has gone"));
  }

  void Refuse() { Finish(absl::ResourceExhaustedError("too many snapshots are being sent")); }

  void Work(Step (SnapshotStream::*step)()) {
    working_ = service_->snapshots_.Post([this, step] {
      PostToLoop([this, outcome = (this->*step)()]() mutable { Worked(std::move(outcome)); });
    });
    if (!working_) Refuse();
  }

  void Worked(Step outcome) {
    working_ = false;
    if (cancelled()) return OnCancel();
    if (!outcome.ok()) return Finish(outcome.status());
    if (!outcome->has_value()) return Finish(absl::OkStatus());
    Send(**std::move(outcome));
  }

  Step Open() {
    auto source = service_->options_.open_snapshot(Slot(request_.at_least()), request_.snapshot());
    if (!source.ok()) return source.status();
    source_ = *std::move(source);
    if (at_.file > source_->files() ||
        (at_.file < source_->files() && at_.offset > source_->FileBytes(at_.file))) {
      return absl::OutOfRangeError("the snapshot has no such place");
    }
    paxos::v1::SnapshotChunk chunk;
    chunk.set_snapshot(source_->descriptor());
    return GrpcFrame(chunk);
  }

  Step ReadNext() {
    while (at_.file < source_->files() && at_.offset >= source_->FileBytes(at_.file)) {
      ++at_.file;
      at_.offset = 0;
    }
    if (at_.file == source_->files()) return std::nullopt;
    auto data = source_->Read(at_.file, at_.offset);
    if (!data.ok()) return data.status();
    paxos::v1::SnapshotChunk chunk;
    chunk.set_file(at_.file);
    chunk.set_offset(at_.offset);
    at_.offset += data->size();
    chunk.set_data(*std::move(data));
    return GrpcFrame(chunk);
  }

  PeerService* const service_;
  paxos::v1::FetchSnapshotRequest request_;
  bool parsed_ = false;
  bool working_ = false;  // a step is under way; from its start to its end these two are its own
  group::SnapshotPlace at_;
  std::shared_ptr<const group::SnapshotSource> source_;
};

PeerService::PeerService(const PeerTransportOptions& options, PeerTransport::Receiver receiver)
    : options_(options),
      receiver_(std::move(receiver)),
      snapshots_(/*threads=*/1, /*max_queued=*/2 * kMaxSnapshotStreams),
      hashes_(/*threads=*/1, kMaxQueuedHashes) {}

GrpcMethods PeerService::Methods() {
  GrpcMethods methods;
  const auto serve = [&](absl::string_view name, auto make) {
    methods[absl::StrCat("/synod.paxos.v1.Peer/", name)] = make;
  };
  serve("Exchange", [this](const auto& start) { return std::make_unique<Stream>(start, this); });
  serve("FetchSnapshot",
        [this](const auto& start) { return std::make_unique<SnapshotStream>(start, this); });
  serve("Join", [this](const auto& start) {
    return std::make_unique<JoinCall>(start, this, &PeerService::Join);
  });
  serve("ChangeMembers", [this](const auto& start) {
    return std::make_unique<ChangeCall>(start, this, &PeerService::ChangeMembers);
  });
  serve("AskAboutLeases", [this](const auto& start) {
    return std::make_unique<LeaseCall>(start, this, &PeerService::AskAboutLeases);
  });
  serve("HashStore", [this](const auto& start) {
    return std::make_unique<HashCall>(start, this, &PeerService::HashStore);
  });
  return methods;
}

void PeerService::SetMembers(std::set<NodeId> members, uint64_t configuration_version) {
  knows_members_ = true;
  members_ = std::move(members);
  configuration_version_ = configuration_version;
  for (const auto& [from, stream] : streams_) {
    if (members_.count(from) == 0) stream->End(absl::CancelledError("the members have changed"));
  }
}

void PeerService::Join(JoinCall* call) {
  const paxos::v1::JoinRequest& request = call->request();
  if (auto status = CheckProtocol(request.protocol_version()); !status.ok()) {
    return call->Answer(status);
  }
  const auto answer = options_.join({request.peer_urls().begin(), request.peer_urls().end()});
  if (!answer.ok()) return call->Answer(answer.status());
  paxos::v1::JoinResponse& response = call->response();
  response.set_cluster_id(answer->cluster.value());
  response.set_member_id(answer->member.value());
  response.set_configuration_version(answer->configuration_version);
  for (const group::Member& member : answer->members) EncodeMember(member, *response.add_members());
  call->Answer(absl::OkStatus());
}

void PeerService::ChangeMembers(ChangeCall* call) {
  const paxos::v1::ChangeMembersRequest& request = call->request();
  auto change = DecodeMemberChange(request);
  if (auto status = CheckProtocol(request.protocol_version()); !status.ok()) change = status;
  if (!change.ok()) return call->Answer(change.status());
  const auto done = [call](group::MemberOutcome outcome) {
    EncodeMemberOutcome(outcome, call->response());
    call->Answer(absl::OkStatus());
  };
  if (ClusterId(request.cluster_id()) != options_.cluster ||
      !options_.change_members(*std::move(change), absl::Milliseconds(request.timeout_ms()),
                               done)) {
    call->Answer(absl::FailedPreconditionError("this node does not lead the cluster"));
  }
}

void PeerService::AskAboutLeases(LeaseCall* call) {
  const paxos::v1::LeaseQuestions& request = call->request();
  absl::Status status = CheckProtocol(request.protocol_version());
  if (status.ok() && ClusterId(request.cluster_id()) != options_.cluster) {
    status = absl::FailedPreconditionError("this node belongs to another cluster");
  }
  if (!status.ok()) return call->Answer(status);
  std::vector<group::LeaseQuestion> questions;
  for (const paxos::v1::LeaseQuestion& question : request.questions()) {
    questions.push_back({static_cast<int64_t>(question.id()), question.renew()});
  }
  options_.ask_about_leases(std::move(questions), absl::Milliseconds(request.timeout_ms()),
                            [call](const std::vector<group::LeaseAnswer>& answers) {
                              for (const group::LeaseAnswer& answer : answers) {
                                paxos::v1::LeaseAnswer& out = *call->response().add_answers();
                                out.set_kind(static_cast<uint32_t>(answer.kind));
                                out.set_seconds(static_cast<uint64_t>(answer.seconds));
                              }
                              call->Answer(absl::OkStatus());
                            });
}

void PeerService::HashStore(HashCall* call) {
  const paxos::v1::HashStoreRequest& request = call->request();
  if (ClusterId(request.cluster_id()) != options_.cluster ||
      members_.count(NodeId(request.from())) == 0) {
    return call->Answer(absl::FailedPreconditionError("no hash for a stranger"));
  }
  if (request.form() != kv::kHashForm) {
    return call->Answer(absl::FailedPreconditionError(
        absl::StrCat("hash of form ", request.form(), ", this node makes form ", kv::kHashForm,
                     "; run the same release on all nodes")));
  }
  const auto work = [this, call] {
    const auto hash =
        options_.hash_store(call->request().revision(), [call] { return call->given_up(); });
    if (!hash.ok()) return call->Answer(hash.status());
    call->response().set_hash(hash->hash);
    call->response().set_compact_revision(hash->compact_revision);
    call->Answer(absl::OkStatus());
  };
  if (!hashes_.Post(work)) {
    call->Answer(absl::ResourceExhaustedError("too many hashes have been asked for"));
  }
}

absl::Status PeerService::CheckProtocol(uint32_t version) const {
  if (version == kPeerProtocolVersion) return absl::OkStatus();
  return absl::FailedPreconditionError(
      absl::StrCat("node ", absl::Hex(options_.self.value()), " speaks version ",
                   kPeerProtocolVersion, " of the peer protocol, its caller version ", version,
                   ": run the newer of their releases on both"));
}

absl::Status PeerService::Admit(const paxos::v1::Hello& hello, Stream* stream) {
  const auto refuse = [&](const auto&... why) {
    return absl::FailedPreconditionError(
        absl::StrCat("node ", absl::Hex(options_.self.value()), " refuses: ", why...));
  };
  if (auto status = CheckProtocol(hello.protocol_version()); !status.ok()) return status;
  if (ClusterId(hello.cluster_id()) != options_.cluster) {
    return refuse("cluster ", absl::Hex(hello.cluster_id()), ", this node belongs to ",
                  absl::Hex(options_.cluster.value()),
                  "; compare --initial-cluster and --initial-cluster-token (after a restore: the "
                  "backup and --bump-revision, too), or, to join a running cluster, start with an "
                  "empty --data-dir and --initial-cluster-state=existing");
  }
  if (NodeId(hello.to()) != options_.self) {
    return refuse("the stream is meant for node ", absl::Hex(hello.to()),
                  "; compare the peer addresses in --initial-cluster");
  }
  if (!knows_members_) return absl::UnavailableError("it is starting");
  const NodeId from(hello.from());
  if (members_.count(from) == 0) {
    if (hello.configuration_version() < configuration_version_) {
      // Nobody on the way says NOT_FOUND: gRPC makes PERMISSION_DENIED of a firewall's page.
      return absl::NotFoundError(
          absl::StrCat("node ", absl::Hex(hello.from()), " has been removed from the cluster"));
    }
    return refuse("node ", absl::Hex(hello.from()), " is no member that it knows of");
  }
  Stream*& current = streams_[from];
  if (current != nullptr) current->End(absl::CancelledError("a newer stream has replaced it"));
  current = stream;
  return absl::OkStatus();
}

void PeerService::Remove(NodeId from, Stream* stream) {
  const auto found = streams_.find(from);
  if (found != streams_.end() && found->second == stream) streams_.erase(found);
}

}  // namespace synod::peers
