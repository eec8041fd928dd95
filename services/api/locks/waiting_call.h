// Base class for calls to etcd's Lock and Election services. To wait for other clients, a call
// registers a watcher instead of blocking a thread. The server's request timeout does not apply to
// the wait.
//
// Thread safety: same as Call. OnChanged() runs on the event loop. So does OnAbandon(), which is
// called if the client disconnects or the server stops.
#ifndef SYNOD_SERVICES_API_LOCKS_WAITING_CALL_H_
#define SYNOD_SERVICES_API_LOCKS_WAITING_CALL_H_

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "services/api/call/call.h"
#include "services/api/watch/watch_service.h"
#include "services/watch/watcher.h"

namespace synod::api {

class WaitingCall : public Call {
 public:
  // `watch_service` must outlive the call.
  WaitingCall(const LoopEnvironment& environment, Method method, const GrpcCallArgs& args,
              WatchService* watch_service)
      : Call(environment, method, args), watch_service_(*watch_service) {}

 protected:
  // Waits for an event that matches any of the requests, then calls OnChanged() with the events
  // (see ChangeWaitRegistry::Callback). Calls Fail() instead if the client disconnects, the server
  // stops, or the node loses contact with the cluster. May be called from any thread.
  void AwaitChange(std::vector<watch::WatchRequest> watch_requests);
  virtual void OnChanged(const std::string& events);

  // etcd implements Lock and Election on top of an internal client that drops status codes. As a
  // result, etcd reports rejected requests as UNKNOWN. For compatibility, this method also uses
  // UNKNOWN, except for transient and internal errors.
  void Fail(const absl::Status& status) override;

  void OnAbandon() override;

 private:
  WatchService& watch_service_;
  std::optional<uint64_t> wait_id_;  // ID of the pending wait. Accessed only on the event loop.
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_LOCKS_WAITING_CALL_H_
