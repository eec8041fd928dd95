// An HTTP/2 connection to one member of another shard, and the ShardPeer calls that use it. The
// link connects when a call needs it. It retries no call, because the caller can try another
// member.
//
// Thread safety: none; one event loop owns it.
#ifndef SYNOD_SERVICES_SHARDING_TRANSPORT_SHARD_LINK_H_
#define SYNOD_SERVICES_SHARDING_TRANSPORT_SHARD_LINK_H_

#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>

#include "common/http/client_connection.h"
#include "common/net/dialer.h"
#include "common/net/url.h"
#include "services/replication/cluster/interface/shard_client.h"

namespace synod::sharding {

class ShardLink final : public EventLoop::Handler, private ClientConnection::Observer {
 public:
  struct Request {
    cluster::ShardTarget target;
    std::string frame;  // See GrpcFrame().
    MonotonicTime deadline;
    // See cluster::ShardClient::Call(). It runs on the loop and must not use the link.
    cluster::ShardCallback<shardpb::Response> done;
  };

  // `tls` is null for an http URL. `loop` and `tls` must outlive the link.
  ShardLink(EventLoop* loop, const Url& url, TlsContext* tls);
  ~ShardLink() override;

  // The call waits while the link is connecting or the server's stream limit is reached.
  void Start(Request request);

  // Fails all calls with Unavailable. The link must then be passed to EventLoop::DeleteLater().
  void Close(absl::string_view reason);

  // Returns true if no call is running and none has started after `time`.
  bool IsIdleSince(MonotonicTime time) const { return calls_.empty() && last_start_time_ <= time; }

 private:
  class Call;

  void OnFlush() override;
  void OnReady() override;
  void OnConnectionClosed(ClientConnection* connection, absl::string_view reason) override;

  void OnDialed(Dialer::Result transport);
  void OnConnectFailed(absl::string_view reason);
  void SubmitWaitingCalls();
  void FailWaitingCalls(absl::string_view reason);
  void Finish(uint64_t id, absl::StatusOr<shardpb::Response> result);

  EventLoop& loop_;
  const Url url_;
  Dialer dialer_;
  // Includes retired connections until their last call ends.
  std::map<ClientConnection*, std::unique_ptr<ClientConnection>> connections_;
  ClientConnection* current_ = nullptr;  // The connection for new calls.
  std::map<uint64_t, std::unique_ptr<Call>> calls_;
  std::set<uint64_t> waiting_;  // The calls that have no stream yet.
  uint64_t next_id_ = 0;
  MonotonicTime last_start_time_;
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_TRANSPORT_SHARD_LINK_H_
