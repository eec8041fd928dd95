// Whenever users or roles change, rechecks the credentials of all long-lived calls on one event
// loop. This ensures that even an idle stream is closed when its user is deleted or the user's
// password changes.
//
// The monitor polls, so it detects a change only after a delay. Calls must therefore also check
// their credentials before they send new data.
//
// Thread safety: not thread-safe. Owned by the event loop.
#ifndef SYNOD_SERVICES_API_AUTH_REVOCATION_MONITOR_H_
#define SYNOD_SERVICES_API_AUTH_REVOCATION_MONITOR_H_

#include <optional>

#include "absl/container/flat_hash_set.h"
#include "common/net/event_loop.h"
#include "services/api/auth/credentials.h"
#include "services/cluster/interface/backend.h"
#include "services/kv/auth/auth_store.h"

namespace synod::api {

class RevocationMonitor {
 public:
  class Call {
   public:
    virtual ~Call() = default;
    // Ends the call if its credentials are no longer valid. Precondition: authentication is enabled
    // in `auth_store`.
    virtual void CheckCredentials(const kv::AuthStore& auth_store) = 0;
  };

  // `backend` and `loop` must outlive the monitor, and the monitor must outlive its calls.
  RevocationMonitor(const cluster::Backend* backend, EventLoop* loop)
      : backend_(*backend), loop_(*loop) {}

  void Add(Call* call);
  // Has no effect if the call was not added.
  void Remove(Call* call);

 private:
  void SchedulePoll();
  void Poll();

  const cluster::Backend& backend_;
  EventLoop& loop_;
  absl::flat_hash_set<Call*> calls_;
  std::optional<EventLoop::TimerId> timer_;  // Set while there are calls.
  AuthVersion checked_auth_version_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_AUTH_REVOCATION_MONITOR_H_
