// One worker's connections to the backends: opened on demand, kept warm, and more of them when
// streams run out.
//
// Calls wait here only while connections are being made: at most connect_timeout, at most
// kMaxWaiting of them per backend. When every connection has all its streams in use and no more may
// be opened, the caller is told so at once; one that has nowhere else to go may get the stream of a
// client that holds many more (stream_shares.h).
//
// Long-lived streams have connections of their own: a watch must not starve behind bulk reads.
//
// Thread-safety: none; one worker owns it.
#ifndef SYNOD_BALANCER_PROXY_BACKEND_POOL_H_
#define SYNOD_BALANCER_PROXY_BACKEND_POOL_H_

#include <array>
#include <memory>
#include <string>

#include "absl/container/flat_hash_map.h"
#include "absl/strings/string_view.h"
#include "balancer/proxy/proxy.h"
#include "balancer/proxy/stream_shares.h"
#include "balancer/view/view.h"
#include "common/base/work_pool.h"
#include "common/http/client_connection.h"
#include "common/net/event_loop.h"

namespace synod::balancer {

class BackendPool {
 public:
  enum class Lane { kCalls, kStreams };
  static constexpr size_t kMaxWaiting = 4096;

  class Waiter : public StreamShares::Holder {
   public:
    using Holder::Holder;
    // Every backend that it may go to has been asked in vain.
    virtual bool HasTriedAllBackends() const = 0;
    // It holds one more stream of the connection, until it leaves.
    virtual void OnConnection(ClientConnection* connection) = 0;
    // `failed`: the backend could not be reached; otherwise it is there, but full.
    virtual void OnNoConnection(bool failed, absl::string_view reason) = 0;
  };

  // `resolver` looks names up, which blocks; it ends before the loop does.
  BackendPool(EventLoop* loop, WorkPool* resolver, const ProxyOptions& options);
  ~BackendPool();

  // Answers the waiter once, before or after it returns.
  void Request(const std::string& address, Lane lane, Waiter* waiter);
  // The waiter no longer wants an answer.
  void Cancel(const std::string& address, Lane lane, Waiter* waiter);

  // Retires the connections to backends that are not in the view, and has those tested that lead to
  // a node which the control plane does not reach: what waits there goes on elsewhere, or learns
  // that its outcome is unknown. Closes all connections when the view names another cluster.
  void SetView(const View& view);

 private:
  class Group;
  using Groups = absl::flat_hash_map<std::string, std::unique_ptr<Group>>;

  void CloseAll(absl::string_view reason);

  EventLoop* loop_;
  WorkPool* resolver_;
  const ProxyOptions& options_;
  const size_t max_connections_;  // This worker's share of the file descriptors.
  size_t connections_ = 0;        // Connections of all groups, even if retired.
  bool ping_ = true;
  std::string cluster_uuid_;      // from the latest view
  std::array<Groups, 2> groups_;  // by Lane
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_BACKEND_POOL_H_
