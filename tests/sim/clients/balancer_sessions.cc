// The sessions of the simulated balancer. The production counterparts are forwarded_call.cc and
// session_broker.cc in balancer/proxy.
#include <algorithm>
#include <optional>
#include <utility>
#include <variant>
#include <vector>

#include "common/etcd/methods.h"
#include "tests/sim/clients/balancer.h"

namespace synod::sim {

void Balancer::AcquireSessionSlot(size_t operation_index) {
  VolatileState& state = *volatile_state_;
  PendingCall& call = state.calls.at(operation_index);
  const absl::Duration now = world_.loop.now();
  if (std::optional<balancer::SessionPool::Slot> slot = state.sessions.Acquire()) {
    call.slot.emplace(*std::move(slot));
    return StartAttempt(operation_index);
  }
  Wait(operation_index, PendingCall::State::kAwaitingSession,
       std::max(absl::ZeroDuration(), call.retry.wait_deadline() - now));
  if (state.calls.contains(kOpenSessionCall)) return;
  PendingCall& open_call = state.calls[kOpenSessionCall];
  open_call.path = etcd::GetMethodInfo(etcd::Method::kOpenSession).path;
  open_call.retry = balancer::RetryState(
      {.idempotent = true, .may_crash_backend = false, .max_wait = absl::InfiniteDuration()}, now);
  StartAttempt(kOpenSessionCall);
}

void Balancer::OnSessionOpened(const WriteReply& reply) {
  VolatileState& state = *volatile_state_;
  const int64_t secret = state.calls.at(kOpenSessionCall).secret;
  state.calls.erase(kOpenSessionCall);
  const auto* const response = std::get_if<kv::OpenSessionResponse>(&reply.result.response);
  if (response == nullptr) return world_.verdict.Fail("B3: a balancer failed to open a session");
  state.sessions.AddSession(response->id, secret);
  for (const size_t operation_index : CallsAwaitingSession()) AcquireSessionSlot(operation_index);
}

void Balancer::OnSessionExpired(size_t operation_index) {
  world_.coverage.Hit(CoveragePoint::kSessionExpired);
  PendingCall& call = volatile_state_->calls.at(operation_index);
  call.slot->MarkExpired();
  call.slot.reset();
  const bool renews_wrongly = IsInjected(Bug::kRenewEvictedSession) && call.retry.maybe_executed();
  if (!call.retry.OnSessionExpired() && !renews_wrongly) return FailCall(operation_index);
  AcquireSessionSlot(operation_index);
}

std::vector<size_t> Balancer::CallsAwaitingSession() const {
  std::vector<size_t> indexes;
  for (const auto& [operation_index, call] : volatile_state_->calls) {
    if (call.state == PendingCall::State::kAwaitingSession) indexes.push_back(operation_index);
  }
  return indexes;
}

}  // namespace synod::sim
