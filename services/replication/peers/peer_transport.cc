#include "services/replication/peers/peer_transport.h"

#include <atomic>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/functional/function_ref.h"
#include "absl/synchronization/mutex.h"
#include "common/base/check.h"
#include "common/base/clock.h"
#include "common/base/status_macros.h"
#include "common/base/steady_wait.h"
#include "common/http/server/server.h"
#include "services/replication/peers/hello.h"
#include "services/replication/peers/peer_link.h"
#include "services/replication/peers/peer_server.h"
#include "services/replication/peers/peer_service.h"

namespace synod::peers {
namespace {

// When a peer is removed from the cluster, its link is "retired". A retired link stays open until
// the peer's requests have completed. This is how often the transport checks whether they have.
constexpr absl::Duration kRetiredLinkPollInterval = absl::Milliseconds(20);

class LoopPeerTransport final : public PeerTransport {
 public:
  LoopPeerTransport(PeerTransportOptions options, Receiver receiver)
      : options_(std::move(options)), receiver_(std::move(receiver)), service_(options_) {}

  ~LoopPeerTransport() override {
    if (server_ == nullptr) return;
    RunOnLoop([this] { CloseLinks(); });
    server_.reset();
  }

  absl::Status Start() {
    ASSIGN_OR_RETURN(
        server_, HttpServer::Start(PeerServerOptions(options_), &clock_, [this](EventLoop* loop) {
          deps_.loop = loop;
          return MakePeerServer(
              deps_, [this](const paxos::v1::Hello& hello) { return FindLinkForHello(hello); });
        }));
    return absl::OkStatus();
  }

  EventLoop* loop() override { return deps_.loop; }

  void SetPeers(cluster::PeerUrls peers, uint64_t configuration_version) override {
    SYNOD_CHECK(!peers.contains(options_.self)) << "self=" << options_.self;
    RunOnLoop([&] {
      admission_.SetMembers(std::move(peers), configuration_version);
      UpdateLinks();
    });
  }

  void Send(std::vector<paxos::Message> messages) override {
    absl::ReaderMutexLock lock(&mutex_);
    for (paxos::Message& message : messages) {
      const auto link = links_.find(message.to);
      if (link != links_.end()) link->second->Send(std::move(message));
    }
    for (const auto& [peer, link] : links_) link->Flush();
  }

  uint64_t Call(NodeId peer, paxos::v1::Request request, ResponseCallback done) override {
    const uint64_t id = next_call_id_.fetch_add(1);
    request.set_id(id);
    loop()->Post([this, peer, request = std::move(request), done = std::move(done)]() mutable {
      PeerConnection* const connection = FindConnection(peer);
      if (connection == nullptr) {
        return done(absl::FailedPreconditionError("there is no connection to the member"));
      }
      connection->Call(std::move(request), std::move(done));
    });
    return id;
  }

  void CancelCall(NodeId peer, uint64_t id) override {
    loop()->Post([this, peer, id] {
      if (PeerConnection* connection = FindConnection(peer)) connection->CancelCall(id);
    });
  }

  std::map<NodeId, PeerTraffic> Traffic() override {
    absl::ReaderMutexLock lock(&mutex_);
    std::map<NodeId, PeerTraffic> traffic;
    for (const auto& [peer, link] : links_) traffic[peer] = link->traffic();
    return traffic;
  }

  uint16_t port() const override { return server_->ports().front(); }

 private:
  using Links = std::map<NodeId, std::unique_ptr<PeerLink>>;

  void RunOnLoop(absl::FunctionRef<void()> task) {
    Event done;
    loop()->Post([&] {
      task();
      done.Notify();
    });
    done.WaitWithTimeout(absl::InfiniteDuration());
  }

  // The remaining methods run on the event loop.

  PeerLink* FindLink(NodeId peer) {
    absl::ReaderMutexLock lock(&mutex_);
    const auto link = links_.find(peer);
    return link == links_.end() ? nullptr : link->second.get();
  }

  PeerConnection* FindConnection(NodeId peer) {
    PeerLink* const link = FindLink(peer);
    return link == nullptr ? nullptr : link->connection();
  }

  absl::StatusOr<PeerLink*> FindLinkForHello(const paxos::v1::Hello& hello) {
    RETURN_IF_ERROR(AdmitSender(options_, hello, admission_));
    const NodeId sender(hello.from());
    if (FindLink(sender) == nullptr) UpdateLinks();
    return FindLink(sender);
  }

  void UpdateLinks() {
    for (auto& [peer, link] : ReplaceLinks(admission_.peers())) RetireLink(std::move(link));
    for (const auto& [peer, urls] : admission_.peers()) FindLink(peer)->SetUrls(urls);
  }

  // Keeps or creates a link for each of `peers`. Removes and returns all other links.
  Links ReplaceLinks(const cluster::PeerUrls& peers) {
    absl::WriterMutexLock lock(&mutex_);
    Links removed_links = std::exchange(links_, {});
    for (const auto& [peer, urls] : peers) {
      auto existing_link = removed_links.extract(peer);
      links_[peer] = existing_link ? std::move(existing_link.mapped())
                                   : std::make_unique<PeerLink>(deps_, peer);
    }
    return removed_links;
  }

  void RetireLink(std::unique_ptr<PeerLink> link) {
    link->Retire();
    retired_links_.push_back(std::move(link));
    if (retired_links_.size() == 1) PollRetiredLinks();
  }

  void PollRetiredLinks() {
    loop()->AddTimer(kRetiredLinkPollInterval, [this] {
      for (std::unique_ptr<PeerLink>& link : std::exchange(retired_links_, {})) {
        if (link->connection() != nullptr && link->connection()->has_incoming_calls()) {
          retired_links_.push_back(std::move(link));
        } else {
          DeleteLink(std::move(link), absl::UnavailableError("the membership has changed"));
        }
      }
      if (!retired_links_.empty()) PollRetiredLinks();
    });
  }

  void CloseLinks() {
    admission_ = PeerAdmission();  // Rejects the peers that connect during the shutdown.
    const absl::Status reason = absl::UnavailableError("the peer has shut down");
    for (auto& [peer, link] : ReplaceLinks({})) DeleteLink(std::move(link), reason);
    for (auto& link : std::exchange(retired_links_, {})) DeleteLink(std::move(link), reason);
  }

  void DeleteLink(std::unique_ptr<PeerLink> link, const absl::Status& reason) {
    link->Close(reason);
    loop()->DeleteLater(std::move(link));
  }

  const PeerTransportOptions options_;
  const Receiver receiver_;
  const SystemClock clock_;
  PeerService service_;
  LinkDeps deps_{options_, receiver_, &service_, /*loop=*/nullptr};  // Start() sets `loop`.
  std::unique_ptr<HttpServer> server_;  // Its single thread runs the event loop.
  std::atomic<uint64_t> next_call_id_{1};

  // Accessed only on the event loop.
  PeerAdmission admission_;
  std::vector<std::unique_ptr<PeerLink>> retired_links_;

  // Only the event loop modifies `links_`. Other threads use a link only while they hold the mutex.
  absl::Mutex mutex_;
  Links links_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace

absl::StatusOr<std::unique_ptr<PeerTransport>> PeerTransport::Start(PeerTransportOptions options,
                                                                    Receiver receiver) {
  auto transport = std::make_unique<LoopPeerTransport>(std::move(options), std::move(receiver));
  RETURN_IF_ERROR(transport->Start());
  return transport;
}

}  // namespace synod::peers
