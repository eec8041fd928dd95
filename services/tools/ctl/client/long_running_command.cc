#include "services/tools/ctl/client/long_running_command.h"

#include <csignal>
#include <functional>

#include "common/base/status_macros.h"
#include "etcd/lease.grpc.pb.h"

namespace synod::ctl {
namespace {

namespace pb = etcdserverpb;

constexpr absl::Duration kExpiryCheckInterval = absl::Milliseconds(100);

// A call that does not wait for a lock must outlast one sick member, but not an outage.
RetryingClient::Options BriefRetries(const Session& session) {
  return {.retry_timeout = session.command_timeout()};
}

sigset_t TerminationSignals() {
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGINT);
  sigaddset(&signals, SIGTERM);
  return signals;
}

}  // namespace

void LongRunningCommand::BlockSignals() {
  const sigset_t signals = TerminationSignals();
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
}

absl::StatusOr<std::unique_ptr<LongRunningCommand>> LongRunningCommand::Start(
    const Session* session, int64_t ttl_seconds) {
  pb::LeaseGrantResponse grant_response;
  MonotonicTime grant_time;
  if (ttl_seconds != 0) {
    RetryingClient client(*session, BriefRetries(*session));
    RETURN_IF_ERROR(client.Connect());
    pb::LeaseGrantRequest request;
    request.set_ttl(ttl_seconds);
    // The lease of a failed attempt has no keys, and expires.
    RETURN_IF_ERROR(client.Run([&](const std::shared_ptr<grpc::Channel>& channel) {
      grant_time = SystemClock().Monotonic();
      return client.CallOnce<pb::Lease>(channel, &pb::Lease::Stub::LeaseGrant, request,
                                        grant_response);
    }));
  }
  return std::unique_ptr<LongRunningCommand>(new LongRunningCommand(
      session, grant_response.id(), absl::Seconds(grant_response.ttl()), grant_time));
}

LongRunningCommand::LongRunningCommand(const Session* session, int64_t lease, absl::Duration ttl,
                                       MonotonicTime grant_time)
    : session_(*session),
      lease_(lease),
      ttl_(ttl),
      client_(*session, BriefRetries(*session)),
      renewer_(session, lease, ttl, grant_time),
      thread_([this] { Run(); }) {}

LongRunningCommand::~LongRunningCommand() {
  {
    absl::MutexLock lock(&mutex_);
    stopping_ = true;
  }
  // NOLINTNEXTLINE(bugprone-bad-signal-to-kill-thread): the signal is blocked.
  pthread_kill(thread_.native_handle(), SIGTERM);  // Wakes the thread from sigtimedwait().
  thread_.join();
}

void LongRunningCommand::Run() {
  const sigset_t signals = TerminationSignals();
  while (true) {
    const timespec timeout =
        absl::ToTimespec(lease_ == 0 ? absl::Hours(1) : renewer_.NextRenewalDelay());
    siginfo_t info;
    const bool signaled = sigtimedwait(&signals, &info, &timeout) > 0;
    {
      absl::MutexLock lock(&mutex_);
      if (stopping_) return;
    }
    if (signaled) {
      was_interrupted_ = true;
      if (info.si_code != SI_KERNEL) unshared_signal_ = info.si_signo;
      SetExitReason(ExitReason::kSignal);
    } else if (lease_ != 0) {
      renewer_.Renew().IgnoreError();  // A failure matters only if the lease expires.
      if (renewer_.MayHaveExpired()) SetExitReason(ExitReason::kLeaseExpired);
      absl::MutexLock lock(&mutex_);
      if (watcher_ != nullptr) watcher_->Reconnect();
    }
  }
}

void LongRunningCommand::WatchKey(const std::string& key) {
  absl::MutexLock lock(&mutex_);
  watcher_ = std::make_unique<DeletionWatcher>(&session_, key);
}

bool LongRunningCommand::IsKeyDeleted() {
  absl::MutexLock lock(&mutex_);
  return watcher_ != nullptr && watcher_->is_deleted();
}

void LongRunningCommand::SetExitReason(ExitReason reason) {
  absl::MutexLock lock(&mutex_);
  if (exit_reason_ == ExitReason::kNone) exit_reason_ = reason;
  if (active_context_ != nullptr) active_context_->TryCancel();
}

LongRunningCommand::ExitReason LongRunningCommand::Wait() {
  // A renewal may block the internal thread beyond the expiry.
  while (!AwaitExitReason(kExpiryCheckInterval)) {
    if (MayHaveLostLease()) return ExitReason::kLeaseExpired;
    if (IsKeyDeleted()) return ExitReason::kKeyDeleted;
  }
  absl::MutexLock lock(&mutex_);
  return exit_reason_;
}

absl::Status LongRunningCommand::Call(Method method) {
  const auto attempt = [&](const std::shared_ptr<grpc::Channel>& channel) {
    grpc::ClientContext context;
    session_.AddToken(context);
    SetActiveContext(&context);
    const grpc::Status status = method(channel, &context);
    SetActiveContext(nullptr);
    return ToAbslStatus(status);
  };
  const auto await_exit = std::bind_front(&LongRunningCommand::AwaitExitReason, this);

  RetryingClient client(session_, {.only_outages = true, .await_stop = await_exit});
  const absl::Status status = client.Run(attempt);
  return AwaitExitReason(absl::ZeroDuration()) ? absl::CancelledError("context canceled") : status;
}

bool LongRunningCommand::AwaitExitReason(absl::Duration timeout) {
  absl::MutexLock lock(&mutex_);
  const auto has_exit_reason = [this]() ABSL_NO_THREAD_SAFETY_ANALYSIS {
    return exit_reason_ != ExitReason::kNone;
  };
  return mutex_.AwaitWithTimeout(absl::Condition(&has_exit_reason), timeout);
}

void LongRunningCommand::SetActiveContext(grpc::ClientContext* context) {
  absl::MutexLock lock(&mutex_);
  active_context_ = context;
  if (context != nullptr && exit_reason_ != ExitReason::kNone) context->TryCancel();
}

absl::Status LongRunningCommand::Revoke() {
  pb::LeaseRevokeRequest request;
  request.set_id(lease_);
  pb::LeaseRevokeResponse response;
  int attempts = 0;
  const absl::Status status = client_.Run([&](const std::shared_ptr<grpc::Channel>& channel) {
    ++attempts;
    return client_.CallOnce<pb::Lease>(channel, &pb::Lease::Stub::LeaseRevoke, request, response);
  });
  // An earlier attempt may have succeeded.
  return attempts > 1 && absl::IsNotFound(status) ? absl::OkStatus() : status;
}

}  // namespace synod::ctl
