// A call of etcd's lock and election services. While it waits for other clients it is a watcher of
// the node, no thread, and nothing but the client's own deadline ends it.
//
// Thread-safety: as Call. Changed and OnAbandon run on the event loop.
#ifndef SYNOD_SERVICES_API_LOCKS_WAITING_CALL_H_
#define SYNOD_SERVICES_API_LOCKS_WAITING_CALL_H_

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "common/net/event_loop.h"
#include "services/api/core/call.h"
#include "services/watch/watcher.h"

namespace synod::api {

class WaitingCall : public Call {
 public:
  WaitingCall(const LoopEnvironment& environment, Method method, const GrpcCallArgs& start)
      : Call(environment, method, start),
        loop_(start.connection->loop()),
        watches_(environment.watches) {}

 protected:
  // Begin, of a call that was admitted.
  virtual void Start() = 0;

  // Waits for something that one of the requests asks for. Ends in Changed, with the events that
  // ChangeWaits::Told gets; or in Fail, when the client goes away, the server stops, or the node
  // loses touch with the cluster. From any thread.
  void Await(std::vector<watch::WatchRequest> any_of);
  virtual void OnChanged(const std::string& events);

  // In etcd these services are clients of the server, whose errors lose their codes on the way: a
  // refusal is UNKNOWN. Here a failure that may pass still says so.
  void Fail(const absl::Status& status) override;

  void OnAbandon() override;

  EventLoop& loop() { return loop_; }

 private:
  void Begin() final;

  EventLoop& loop_;
  WatchService& watches_;
  std::optional<uint64_t> wait_;  // the loop's
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_LOCKS_WAITING_CALL_H_
