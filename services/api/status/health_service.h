// Implements grpc.health.v1.Health. Reports SERVING while the node can serve writes and
// linearizable reads. Alarms do not affect the status, because a balancer must still forward the
// calls that list and disarm them.
//
// The service name "" stands for the server as a whole. All known services have the same status as
// the server. Any other name is reported as unknown.
//
// Thread safety: SetServing() and Shutdown() may be called from any thread.
#ifndef SYNOD_SERVICES_API_STATUS_HEALTH_SERVICE_H_
#define SYNOD_SERVICES_API_STATUS_HEALTH_SERVICE_H_

#include <map>
#include <set>
#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/grpc/service.h"
#include "grpc/health/v1/health.pb.h"
#include "services/api/status/latest_stream.h"

namespace synod::api {

class HealthService final : public LatestValueStream<grpc::health::v1::HealthCheckRequest,
                                                     grpc::health::v1::HealthCheckResponse>::Owner {
 public:
  using Request = grpc::health::v1::HealthCheckRequest;
  using Response = grpc::health::v1::HealthCheckResponse;

  // The initial status is NOT_SERVING. `services` lists the known service names other than "".
  explicit HealthService(std::set<std::string> services);

  // Registers the Check and Watch methods. The service must outlive all calls to them.
  void Register(GrpcMethods& methods);

  void SetServing(bool serving);

  // Permanently sets the status to NOT_SERVING and closes all Watch streams.
  void Shutdown();

 private:
  using Watch = LatestValueStream<Request, Response>;
  class CheckCall;

  void OnOpen(Watch* watch, const Request& request) override;
  void OnDestroyed(Watch* watch) override;

  Response CurrentStatus() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Publish() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const std::set<std::string> service_names_;
  absl::Mutex mutex_;
  bool serving_ ABSL_GUARDED_BY(mutex_) = false;
  bool shut_down_ ABSL_GUARDED_BY(mutex_) = false;
  // The value is true if the stream watches a known service.
  std::map<Watch*, bool> watches_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_STATUS_HEALTH_SERVICE_H_
