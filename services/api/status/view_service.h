// synod.cluster.v1.Cluster: the node's view of its cluster, for balancers and tools.
//
// The members are shown to callers with a valid token or a verified client certificate, and to all
// callers while authentication is disabled. Other callers get a restricted view, which is enough
// for a balancer to route among the addresses that it already knows.
//
// Thread-safety: all methods from any thread.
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
#include "common/grpc/service.h"
#include "services/api/backend.h"
#include "services/api/status/latest_stream.h"
#include "synod/cluster/v1/cluster.pb.h"

namespace synod::api {

// The kinds of the alarms that are raised, each once, by etcd's names: "NOSPACE", "CORRUPT".
std::vector<std::string> ActiveAlarms(const kv::ReadView& state);

struct CallEnvironment;

class ViewService final
    : public LatestStream<cluster::v1::WatchViewRequest, cluster::v1::View>::Owner {
 public:
  // More streams at a time are refused with RESOURCE_EXHAUSTED, but for the first of a connection:
  // a balancer must get one, whatever others hold.
  static constexpr size_t kMaxStreams = 256;
  // The streams of one host share this rate: many of them get longer intervals than they ask for.
  static constexpr int kMaxViewsPerSecondPerHost = 2000;

  // The environment outlives the service.
  explicit ViewService(const CallEnvironment* environment);

  // Adds WatchView; the service outlives its calls.
  void Serve(GrpcMethods& methods);

  // Sends the view as it is now to the streams whose interval has passed, or to all. Returns how
  // long to wait before the next call. (A new stream gets its first view at once.)
  absl::Duration Publish(bool to_all);

  // Ends all streams, later ones at once.
  void Shutdown();

 private:
  using Stream = LatestStream<cluster::v1::WatchViewRequest, cluster::v1::View>;

  void OnOpen(Stream* stream, const cluster::v1::WatchViewRequest& request) override;
  void OnDestroyed(Stream* stream) override;

  struct Schedule {
    std::string host;
    absl::Duration interval;  // as asked for
    absl::Duration due;       // of the backend's clock
    // The state of authentication in which the caller's token was last checked, and the result.
    std::optional<AuthVersion> checked;
    bool authenticated = false;
    bool sent_while_starting = false;  // The last view predates the end of startup.
  };

  // The two forms of the view at one moment.
  struct Views;
  const cluster::v1::View& Select(const Views& views, const Stream& stream,
                                  Schedule& schedule) const;

  bool HasStream(const ServerConnection* connection) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  absl::Duration IntervalOf(const Schedule& schedule) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const CallEnvironment& environment_;
  Backend* const backend_;
  absl::Mutex mutex_;
  bool shut_down_ ABSL_GUARDED_BY(mutex_) = false;
  std::map<std::pair<const ServerConnection*, Stream*>, Schedule> streams_ ABSL_GUARDED_BY(mutex_);
  absl::flat_hash_map<std::string, int> streams_by_host_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_STATUS_VIEW_SERVICE_H_
