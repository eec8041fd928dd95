// Implements synod.cluster.v1.Cluster, which streams the node's view of the cluster to balancers
// and tools.
//
// While authentication is enabled, only callers with a valid token or a verified client certificate
// see the member list. Other callers get a restricted view that omits the list. The restricted view
// still lets a balancer route requests to the addresses that it already knows.
//
// Thread safety: all methods may be called from any thread.
#ifndef SYNOD_SERVICES_API_STATUS_VIEW_SERVICE_H_
#define SYNOD_SERVICES_API_STATUS_VIEW_SERVICE_H_

#include <cstddef>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/container/flat_hash_map.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "common/grpc/service.h"
#include "common/net/url.h"
#include "services/api/status/latest_stream.h"
#include "services/replication/interface/backend.h"
#include "synod/cluster/v1/cluster.pb.h"

namespace synod::api {

// Returns the distinct types of the active alarms, using etcd's names ("NOSPACE", "CORRUPT"). A
// stopped shard also has "STOPPED", which cannot be disarmed.
std::vector<std::string> ActiveAlarms(const kv::ReadView& state);

struct CallEnvironment;

class ViewService final
    : public LatestValueStream<cluster::v1::WatchViewRequest, cluster::v1::View>::Owner {
 public:
  // Streams beyond this limit are rejected with RESOURCE_EXHAUSTED. The first stream of each
  // connection is exempt, so that other clients cannot lock out a balancer.
  static constexpr size_t kMaxStreams = 256;
  // Rate limit shared by all streams from the same client host. If necessary, views are sent less
  // often than requested to stay within the limit.
  static constexpr int kMaxViewsPerSecondPerHost = 2000;

  // `environment` must outlive the service.
  explicit ViewService(const CallEnvironment* environment);

  // Registers the WatchView method. The service must outlive all WatchView calls.
  void Register(GrpcMethods& methods);

  // Sends the current view to the streams whose interval has elapsed, or to all streams if
  // `send_to_all` is true. Returns the delay until Publish() should be called again. New streams
  // receive their first view immediately.
  absl::Duration Publish(bool send_to_all);

  // Closes all streams and rejects new ones.
  void Shutdown();

 private:
  using Stream = LatestValueStream<cluster::v1::WatchViewRequest, cluster::v1::View>;

  void OnOpen(Stream* stream, const cluster::v1::WatchViewRequest& request) override;
  void OnDestroyed(Stream* stream) override;

  struct StreamState {
    std::string host;
    absl::Duration interval;       // Interval requested by the client.
    MonotonicTime next_send_time;  // Time of the next send, on the backend's clock.
    MonotonicTime start_time;      // Likewise.
    // The version of the auth store when the caller's token was last checked, and the result of
    // that check.
    std::optional<AuthVersion> checked_auth_version;
    bool authenticated = false;
    // Set if the caller has announced that it is a balancer. The version is that of the auth store
    // when the claim was last checked.
    std::optional<Url> balancer_url;
    std::optional<AuthVersion> balancer_auth_version;
    bool sent_while_starting = false;  // The last view was sent before startup completed.
    // The version of the shard map as of the last published view, and as of the last view that is
    // known to have been sent.
    int64_t published_map_version = 0;
    int64_t sent_map_version = 0;
  };

  // The full and restricted views at one point in time.
  struct Views;
  const cluster::v1::View& SelectView(const Views& views, const Stream& stream,
                                      StreamState& stream_state) const;
  // Lists the caller in CallEnvironment::balancers for as long as it may receive clients.
  void UpdateDirectory(const Stream& stream, StreamState& stream_state, const Views& views) const;
  // Tells that directory whether the caller is a balancer that cannot report what it has applied.
  void NoteIfUnconfirmed(const Stream& stream, const StreamState& stream_state,
                         const cluster::v1::View& view) const;
  void PublishTo(Stream& stream, StreamState& stream_state, const Views& views) const;

  bool HasStream(const ServerConnection* connection) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  absl::Duration EffectiveInterval(const StreamState& stream_state) const
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const CallEnvironment& environment_;
  cluster::Backend* const backend_;
  absl::Mutex mutex_;
  bool shut_down_ ABSL_GUARDED_BY(mutex_) = false;
  std::map<std::pair<const ServerConnection*, Stream*>, StreamState> streams_
      ABSL_GUARDED_BY(mutex_);
  absl::flat_hash_map<std::string, int> stream_count_by_host_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_STATUS_VIEW_SERVICE_H_
