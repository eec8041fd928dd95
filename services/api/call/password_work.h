// The steps of a call that hash or verify a password. They run on a thread pool that clients share
// fairly, and fail the call if that pool's queue is full. As in etcd, the server's request timeout
// does not apply to them.
//
// Thread safety: see Call.
#ifndef SYNOD_SERVICES_API_CALL_PASSWORD_WORK_H_
#define SYNOD_SERVICES_API_CALL_PASSWORD_WORK_H_

#include <functional>
#include <string>

#include "common/limits/client_id.h"
#include "common/limits/memory_budget.h"
#include "services/api/auth/passwords.h"
#include "services/api/call/call.h"

namespace synod::api {

// Runs `work` on the pool. `queue_memory` must live as long as the call.
void SchedulePasswordHash(Call& call, MemoryShare& queue_memory, const ClientId& client,
                          std::function<void()> work);

// Fails the call unless `password` is that of the user `name`, and otherwise runs `then` on the
// pool. `user` is null if the name is unknown. Wipes `password`, which must live as long as the
// call.
void SchedulePasswordCheck(Call& call, const std::string& name, const kv::User* user,
                           std::string* password,
                           std::function<void(const std::string& verified_hash)> then);

// See MethodOptions::wipe.
template <class Request>
void WipeRequest(Request& request) {
  WipePassword(request.mutable_password());
}

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_PASSWORD_WORK_H_
