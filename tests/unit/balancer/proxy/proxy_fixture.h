// Test fixture that runs an in-process proxy in front of the given backends.
#ifndef SYNOD_TESTS_UNIT_BALANCER_PROXY_PROXY_FIXTURE_H_
#define SYNOD_TESTS_UNIT_BALANCER_PROXY_PROXY_FIXTURE_H_

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "balancer/server/proxy.h"
#include "common/base/check.h"
#include "tests/support/http2/raw_peer.h"
#include "tests/support/stepped_clock.h"

namespace synod::balancer {

// Whether the backends are arbitrary gRPC servers (--generic) or the nodes of a Synod cluster.
enum Mode { kGenericMode, kClusterMode };
inline constexpr char kReadPath[] = "/etcdserverpb.KV/Range";
inline constexpr char kWritePath[] = "/etcdserverpb.KV/Put";

// Backend list for tests whose calls never reach a backend.
inline const std::vector<std::string> kUnusedBackends = {"127.0.0.1:1"};

class TestProxy {
 public:
  // If `clock` is set, it must outlive the proxy, and Advance() has no effect.
  explicit TestProxy(const std::vector<std::string>& addresses, ProxyOptions options = {},
                     Mode mode = kGenericMode, const Clock* clock = nullptr) {
    options.listen = "127.0.0.1:0";
    // Enables liveness checks, without periodic pings that the test would have to acknowledge.
    options.backend_ping_interval = std::min(options.backend_ping_interval, absl::Hours(1000));
    if (options.log == nullptr) options.log = &log_;
    if (clock == nullptr) clock = &clock_;
    auto proxy = Proxy::Start(std::move(options), Routing::To({MakeView(addresses, mode)}), clock);
    SYNOD_CHECK(proxy.ok()) << proxy.status().ToString();
    proxy_ = *std::move(proxy);
  }

  Proxy& operator*() { return *proxy_; }
  Proxy* operator->() { return proxy_.get(); }
  uint16_t port() const { return proxy_->port(); }

  void SetBackends(const std::vector<std::string>& addresses, Mode mode = kGenericMode) {
    proxy_->SetView(MakeView(addresses, mode));
  }

  // Replaces all pools with generic ones.
  void SetPools(const std::map<std::string, std::vector<std::string>>& pools,
                const RouteTable& routes) {
    Routing routing{.pools = {}, .routes = routes};
    for (const auto& [name, addresses] : pools) {
      const auto view = MakeView(addresses, kGenericMode);
      view->pool = name;
      routing.pools.push_back({view});
    }
    proxy_->SetRouting(routing);
  }

  uint64_t limit_count(Limit limit) const {
    return log_.limit_counts()[static_cast<size_t>(limit)];
  }

  // Switches the proxy to the cluster with the given UUID.
  void SetCluster(const std::string& uuid, const std::vector<std::string>& addresses) {
    auto view = MakeView(addresses, kClusterMode);
    view->cluster_uuid = uuid;
    proxy_->SetView(std::move(view));
  }

  // Sets the backends to `addresses` and tells the proxy that the control plane has lost its
  // connection to `unreachable_address`.
  void MarkUnreachable(const std::string& unreachable_address, std::vector<std::string> addresses) {
    auto view = MakeView(std::move(addresses), kClusterMode);
    for (Backend& backend : view->backends) {
      if (backend.address == unreachable_address) backend.state = BackendState::kConnecting;
    }
    proxy_->SetView(std::move(view));
  }

  BackendStats& stats(const std::string& address) {
    auto& stats = stats_[address];
    if (stats == nullptr) stats = std::make_shared<BackendStats>();
    return *stats;
  }

  // Advances the clock. The proxy's worker thread sees the new time on its next event loop
  // iteration.
  void Advance(absl::Duration step) { clock_.Advance(step); }

  void Stop() { proxy_.reset(); }

  std::shared_ptr<View> MakeView(std::vector<std::string> addresses, Mode mode) {
    std::sort(addresses.begin(), addresses.end());
    auto view = std::make_shared<View>();
    view->version = ++version_;
    view->policy = "round_robin";
    view->generic = mode == kGenericMode;
    view->write_routing = WriteRouting::kPolicy;
    for (const std::string& address : addresses) {
      stats(address);
      Backend backend;
      backend.name = backend.address = address;
      backend.state = BackendState::kReady;
      backend.stats = stats_[address];
      view->backends.push_back(std::move(backend));
    }
    return view;
  }

 private:
  testing::SteppedClock clock_;
  Logger log_{LogOptions{.level = LogLevel::kError}, &clock_};
  uint64_t version_ = 0;
  std::map<std::string, std::shared_ptr<BackendStats>> stats_;
  std::unique_ptr<Proxy> proxy_;
};

// Waits until the proxy's worker thread has processed all pending events (see SyncWithServer()).
// Returns the probe connection that was used for the wait. The connection stays open until the
// caller destroys it.
inline std::unique_ptr<test::RawPeer> SyncWithProxy(TestProxy& proxy) {
  auto probe = test::RawPeer::Connect(proxy.port());
  SYNOD_CHECK(test::SyncWithServer(*probe)) << "the proxy did not acknowledge a ping";
  return probe;
}

inline test::Headers GrpcRequest(const std::string& path, test::Headers extra_headers = {}) {
  test::Headers headers = {{":method", "POST"},
                           {":scheme", "http"},
                           {":path", path},
                           {":authority", "proxy.test"},
                           {"content-type", "application/grpc"},
                           {"te", "trailers"}};
  headers.insert(headers.end(), extra_headers.begin(), extra_headers.end());
  return headers;
}

inline test::Headers GrpcResponse() {
  return {{":status", "200"}, {"content-type", "application/grpc"}};
}

// Responds with `body` to every complete request on `backend` that has no response yet.
inline void RespondToAll(test::RawPeer& backend, const std::string& body) {
  for (const auto& [id, stream] : backend.streams()) {
    if (!stream.ended || backend.responded_streams.contains(id) || stream.closed) continue;
    backend.responded_streams.insert(id);
    backend.Respond(id, GrpcResponse(), /*end=*/false);
    backend.Send(id, body, /*end=*/false);
    backend.SendTrailers(id, {{"grpc-status", "0"}});
  }
}

// A scripted backend that accepts any number of connections.
struct ScriptedBackend {
  struct Call {
    test::RawPeer* peer;
    int32_t id;

    test::RawStream& stream() const { return peer->stream(id); }
    void Succeed(const std::string& body) const {
      peer->Respond(id, GrpcResponse(), /*end=*/false);
      peer->Send(id, body, /*end=*/false);
      peer->SendTrailers(id, {{"grpc-status", "0"}});
    }
    void Fail(const std::string& status, const test::Headers& trailers = {}) const {
      test::Headers headers = GrpcResponse();
      headers.emplace_back("grpc-status", status);
      headers.insert(headers.end(), trailers.begin(), trailers.end());
      peer->Respond(id, headers, /*end=*/true);
    }
  };

  test::RawListener listener;
  test::RawOptions options;
  std::vector<std::unique_ptr<test::RawPeer>> peers;
  size_t dead_peers = 0;  // This many of the first connections neither read nor write.
  bool is_paused = false;
};

// A proxy between a scripted client and two scripted backends.
class ScriptedProxyTest : public ::testing::Test {
 protected:
  void Start(ProxyOptions options = {}, test::RawOptions client_options = {}) {
    options.drain_timeout = absl::ZeroDuration();
    proxy_.emplace(std::vector{a_.listener.address()}, std::move(options));
    client_ = test::RawPeer::Connect(proxy_->port(), std::move(client_options));
  }

  // Runs the client and the backends until `done` returns true.
  bool Run(const std::function<bool()>& done) {
    return test::RunUntil({client_.get()}, [&] {
      for (ScriptedBackend* backend : {&a_, &b_}) Step(*backend);
      return done();
    });
  }

  // Lets the proxy and all peers process what has been sent.
  void Settle() {
    for (int i = 0; i < 3; ++i) {
      client_->Step(0);
      for (ScriptedBackend* backend : {&a_, &b_}) Step(*backend);
      SyncWithProxy(*proxy_);
    }
  }

  void Advance(absl::Duration duration) {
    Settle();
    proxy_->Advance(duration);
    Settle();
  }

  // Waits for the next call that arrives at either backend.
  ScriptedBackend::Call NextCall() {
    SYNOD_CHECK(Run([&] { return !new_calls_.empty(); })) << "no call arrived";
    const ScriptedBackend::Call call = new_calls_.front();
    new_calls_.pop_front();
    return call;
  }

  // Waits for the end of the client's call and returns its numeric status.
  std::string AwaitStatus(int32_t id) {
    const test::RawStream& stream = client_->stream(id);
    EXPECT_TRUE(Run([&] { return stream.ended || stream.closed; }));
    return stream.Header("grpc-status") + stream.Trailer("grpc-status");
  }

  ScriptedBackend a_;
  ScriptedBackend b_;
  std::optional<TestProxy> proxy_;
  std::unique_ptr<test::RawPeer> client_;
  std::deque<ScriptedBackend::Call> new_calls_;

 private:
  void Step(ScriptedBackend& backend) {
    if (backend.is_paused) return;
    if (auto peer = backend.listener.Accept(backend.options, absl::ZeroDuration()))
      backend.peers.push_back(std::move(peer));
    for (size_t i = backend.dead_peers; i < backend.peers.size(); ++i) {
      test::RawPeer* const peer = backend.peers[i].get();
      peer->Step(0);
      for (const auto& [id, stream] : peer->streams()) {
        if (stream.has_headers && peer->responded_streams.insert(id).second)
          new_calls_.push_back({peer, id});
      }
    }
  }
};

}  // namespace synod::balancer

#endif  // SYNOD_TESTS_UNIT_BALANCER_PROXY_PROXY_FIXTURE_H_
