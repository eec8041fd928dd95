#include "services/api/call/password_work.h"

#include <utility>

#include "absl/hash/hash.h"
#include "services/api/wire/error_table.h"

namespace synod::api {

void SchedulePasswordHash(Call& call, MemoryShare& queue_memory, const ClientId& client,
                          std::function<void()> work) {
  queue_memory.Reassign(client);
  if (!queue_memory.Resize(call.retained_bytes()))
    return call.FailWith(group::Failure::kOverloaded);

  // Skip abandoned calls so that they do not delay other calls.
  const auto run = [&call, work = std::move(work)] {
    if (call.cancelled()) return call.Fail(ToStatus(kv::Error::kCancelled));
    if (call.backend().Now() >= call.deadline().client_deadline())
      return call.FailWith(group::Failure::kTimeout);
    work();
  };
  if (!call.environment().password_pool.Post(client, run))
    call.FailWith(group::Failure::kOverloaded);
}

void SchedulePasswordCheck(Call& call, const std::string& name, const kv::User* user,
                           std::string* password,
                           std::function<void(const std::string& verified_hash)> then) {
  if (user != nullptr && user->no_password)
    return call.Fail(ToStatus(etcd::Error::kUserHasNoPassword));

  // The caller is not authenticated yet, so identify it by its host and the requested user name.
  // Repeated failed logins for one user therefore do not delay other users. All unknown names count
  // as a single user.
  ClientId client = call.client();
  client.principal = absl::HashOf(client.principal, user == nullptr ? "" : name);
  auto verify = [&call, password, then = std::move(then),
                 hash = user == nullptr ? "" : user->password_hash] {
    const bool matches = VerifyPassword(*password, hash, call.options().password_cost);
    WipePassword(password);
    matches ? then(hash) : call.Fail(ToStatus(etcd::Error::kAuthFailed));
  };
  auto& queue_memory = call.Own<MemoryShare>(&call.environment().password_budget, client);
  SchedulePasswordHash(call, queue_memory, client, std::move(verify));
}

}  // namespace synod::api
