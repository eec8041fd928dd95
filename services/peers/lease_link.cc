#include "services/peers/lease_link.h"

#include <chrono>
#include <utility>

#include "grpcpp/client_context.h"
#include "services/peers/peer_channel.h"
#include "services/peers/peer_codec.h"
#include "synod/paxos/v1/peer.grpc.pb.h"

namespace synod::peers {

using paxos::v1::Peer;

struct LeaseLink::Connection {
  std::string host_port;
  std::unique_ptr<Peer::Stub> stub;
};

LeaseLink::LeaseLink(Options options) : options_(std::move(options)) {}

LeaseLink::~LeaseLink() {
  absl::MutexLock lock(&mutex_);
  stopping_ = true;
  if (under_way_ != nullptr) under_way_->TryCancel();
}

void LeaseLink::Ask(const std::string& leader, const group::LeaseQuestion& question, Done done) {
  absl::MutexLock lock(&mutex_);
  leader_ = leader;
  questions_.push_back(question);
  waiting_.push_back(std::move(done));
  if (!std::exchange(asking_, true)) thread_.Post([this] { AskAll(); });
}

void LeaseLink::AskAll() {
  while (true) {
    std::string leader;
    std::vector<group::LeaseQuestion> questions;
    std::vector<Done> waiting;
    grpc::ClientContext context;
    {
      absl::MutexLock lock(&mutex_);
      asking_ = !waiting_.empty();
      if (!asking_) return;
      leader = leader_;
      questions.swap(questions_);
      waiting.swap(waiting_);
      under_way_ = &context;
      if (stopping_) context.TryCancel();
    }
    std::vector<group::LeaseAnswer> answers = AskLeader(leader, questions, context);
    {
      absl::MutexLock lock(&mutex_);
      under_way_ = nullptr;
    }
    answers.resize(waiting.size());
    for (size_t i = 0; i < waiting.size(); ++i) waiting[i](answers[i]);
  }
}

std::vector<group::LeaseAnswer> LeaseLink::AskLeader(
    const std::string& leader, const std::vector<group::LeaseQuestion>& questions,
    grpc::ClientContext& context) {
  if (connection_ == nullptr || connection_->host_port != leader) {
    connection_ = std::make_unique<Connection>(
        Connection{leader, Peer::NewStub(ConnectToPeer({leader, options_.credentials}))});
  }
  paxos::v1::LeaseQuestions request;
  request.set_cluster_id(options_.cluster.value());
  request.set_protocol_version(kPeerProtocolVersion);
  request.set_timeout_ms(static_cast<uint64_t>(absl::ToInt64Milliseconds(options_.timeout)));
  for (const group::LeaseQuestion& question : questions) {
    paxos::v1::LeaseQuestion& out = *request.add_questions();
    out.set_id(static_cast<uint64_t>(question.id));
    out.set_renew(question.renew);
  }
  context.set_deadline(std::chrono::system_clock::now() +
                       absl::ToChronoMilliseconds(options_.timeout));
  paxos::v1::LeaseAnswers response;
  if (!connection_->stub->AskAboutLeases(&context, request, &response).ok()) {
    // gRPC connects only while a call waits, and no call waits on a channel that has failed.
    connection_.reset();
    return {};
  }
  if (static_cast<size_t>(response.answers_size()) != questions.size()) return {};
  std::vector<group::LeaseAnswer> answers;
  for (const paxos::v1::LeaseAnswer& in : response.answers()) {
    // What this release does not know is asked again.
    const bool known = in.kind() <= static_cast<uint32_t>(group::LeaseAnswer::Kind::kSeconds);
    answers.push_back(known ? group::LeaseAnswer{static_cast<group::LeaseAnswer::Kind>(in.kind()),
                                                 static_cast<int64_t>(in.seconds())}
                            : group::LeaseAnswer());
  }
  return answers;
}

}  // namespace synod::peers
