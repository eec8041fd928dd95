// Test fixture that runs an in-process proxy in front of the given backends.
#ifndef SYNOD_TESTS_UNIT_BALANCER_PROXY_PROXY_FIXTURE_H_
#define SYNOD_TESTS_UNIT_BALANCER_PROXY_PROXY_FIXTURE_H_

#include <algorithm>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "balancer/proxy/proxy.h"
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
  explicit TestProxy(const std::vector<std::string>& addresses, ProxyOptions options = {},
                     Mode mode = kGenericMode) {
    options.listen = "127.0.0.1:0";
    auto proxy = Proxy::Start(std::move(options), MakeView(addresses, mode), &clock_);
    SYNOD_CHECK(proxy.ok()) << proxy.status().ToString();
    proxy_ = *std::move(proxy);
  }

  Proxy& operator*() { return *proxy_; }
  Proxy* operator->() { return proxy_.get(); }
  uint16_t port() const { return proxy_->port(); }

  void SetBackends(const std::vector<std::string>& addresses, Mode mode = kGenericMode) {
    proxy_->SetView(MakeView(addresses, mode));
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

 private:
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

  testing::SteppedClock clock_;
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

}  // namespace synod::balancer

#endif  // SYNOD_TESTS_UNIT_BALANCER_PROXY_PROXY_FIXTURE_H_
