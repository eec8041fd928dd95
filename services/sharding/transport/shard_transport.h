// Sends a node's calls to the client ports of other shards.
//
// Pages of a move, pages of reads and all other calls use separate connections, so that small calls
// never wait behind pages. Connections share no queue or limit, and close when they are idle.
//
// Thread safety: thread-safe.
#ifndef SYNOD_SERVICES_SHARDING_TRANSPORT_SHARD_TRANSPORT_H_
#define SYNOD_SERVICES_SHARDING_TRANSPORT_SHARD_TRANSPORT_H_

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/grpc/client_channel.h"
#include "services/replication/interface/shard_client.h"

namespace synod::sharding {

class ShardTransport final : public cluster::ShardClient {
 public:
  struct Options {
    // Called for each new channel to an https URL until it succeeds.
    std::function<absl::StatusOr<std::shared_ptr<TlsContext>>()> load_tls = {};
    bool requires_tls = false;  // If true, http URLs count as unreachable.
    absl::Duration idle_timeout = absl::Minutes(1);
  };

  struct Totals {
    std::map<std::pair<shardpb::Request::KindCase, absl::StatusCode>, uint64_t> calls;
    uint64_t sent_bytes = 0;
    uint64_t received_bytes = 0;
  };

  // `clock` must outlive the transport.
  ShardTransport(Options options, const Clock* clock);
  ~ShardTransport() override { Stop(); }

  void Call(const cluster::ShardTarget& target, const shardpb::Request& request,
            MonotonicTime deadline, cluster::ShardCallback<shardpb::Response> done) override;

  // Fails all calls with Unavailable and waits for their callbacks. Later calls fail before Call()
  // returns. Must not be called from a callback.
  void Stop();

  Totals totals() const;  // Covers the calls that have ended.

 private:
  enum class Lane : uint8_t { kControl, kMove, kReads };

  static Lane LaneOf(const shardpb::Request& request, size_t bytes);

  // These methods run on the loop.
  absl::StatusOr<GrpcChannel*> FindOrAddChannel(const std::string& url_text, Lane lane);
  void CloseIdleChannels();
  void CloseChannel(std::unique_ptr<GrpcChannel> channel, absl::string_view reason);

  const Options options_;
  const Clock* const clock_;
  EventLoop loop_{clock_};

  // Used only on the loop.
  std::shared_ptr<TlsContext> tls_;
  std::map<std::pair<std::string, Lane>, std::unique_ptr<GrpcChannel>> channels_;

  mutable absl::Mutex mutex_;
  std::thread thread_ ABSL_GUARDED_BY(mutex_);
  bool is_stopped_ ABSL_GUARDED_BY(mutex_) = false;
  Totals totals_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_TRANSPORT_SHARD_TRANSPORT_H_
