// The write path of Call: alarms, scheduling and proposing.
#include <utility>

#include "absl/hash/hash.h"
#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "services/api/core/call/call.h"
#include "services/api/core/error_table.h"
#include "services/kv/command/apply_cost.h"
#include "services/kv/command/validate.h"

namespace synod::api {

void Call::Propose(kv::Request request) {
  if (PrecheckWrite(request).ok()) return ScheduleProposal(std::move(request));
  // The local state may be stale: the alarm may have been cleared, or the user may have been
  // granted permission. Check again after a linearizable read, which does not use the log.
  read_gate_.Await(client(), Deadline(),
                   [this, request = std::move(request)](group::Failure failure) mutable {
                     if (failure != group::Failure::kNone) return Fail(FailureToStatus(failure));
                     const absl::Status rejection = PrecheckWrite(request);
                     if (rejection.ok()) return ScheduleProposal(std::move(request));
                     if (header_.is_deduplicated() &&
                         backend().CheckAdmission(request, header_) == kv::Error::kNoSpace) {
                       return ReplayUnderNoSpaceAlarm(std::move(request));
                     }
                     Fail(rejection);
                   });
}

void Call::ReplayUnderNoSpaceAlarm(kv::Request request) {
  const std::shared_ptr<const kv::ReadView> view = backend().View();
  absl::StatusOr<kv::Principal> principal = authorizer().Identify(view->auth());
  if (!principal.ok()) return Fail(principal.status());
  header_.principal = *std::move(principal);
  auto [error, result] = view->FindRetryResult({std::move(request), header_});
  if (error == kv::Error::kNone) error = result ? result->error : kv::Error::kNoSpace;
  if (error != kv::Error::kNone) return Fail(ToStatus(error));
  has_written_ = true;
  OnApplied(*std::move(result));
}

absl::Status Call::PrecheckWrite(const kv::Request& request) {
  kv::Error error = backend().CheckAdmission(request, header_);
  if (error != kv::Error::kUserEmpty) return ToStatus(error);
  const std::shared_ptr<const kv::ReadView> view = backend().View();
  absl::StatusOr<kv::Principal> principal = authorizer().Identify(view->auth());
  if (!principal.ok()) return principal.status();
  header_.principal = *std::move(principal);
  error = backend().CheckAdmission(request, header_);
  if (error != kv::Error::kNone || !view->auth().enabled()) return ToStatus(error);
  // A write that would be denied must not take up space in the log. Keys attached to leases are not
  // checked here because that requires reading the store. The state machine performs the full
  // check.
  kv::RequiredAccess access = kv::RequiredAccessFor(request);
  access.leases.clear();
  error = view->Authorize(header_.principal, access, [] { return false; });
  if (error != kv::Error::kNone) header_.principal = {};  // A retry resolves the principal again.
  return ToStatus(error);
}

void Call::ScheduleProposal(kv::Request request) {
  if (const size_t key_bytes = kv::MaxPutKeyBytes(request); key_bytes > kv::kMaxKeyBytes) {
    return Fail(absl::InvalidArgumentError(absl::StrCat("synod: key is too long (", key_bytes,
                                                        " bytes, limit ", kv::kMaxKeyBytes,
                                                        "); move the excess data into the value")));
  }
  const int64_t cost = kv::EstimateApplyCost(request);
  if (environment_.write_scheduler.TryStartUnqueued(cost)) {
    return ProposeNow(std::move(request), [this, cost](group::ProposeOutcome outcome) {
      environment_.write_scheduler.FinishUnqueued(cost, outcome);
      OnProposeOutcome(std::move(outcome));
    });
  }
  // All connections of an authenticated user share one WriteQueue account.
  const ClientId charged_client =
      header_.principal.user.empty() ? client() : ClientId{client().principal};
  const WriteQueue::Charge charge{charged_client, cost};
  auto start = [this, charge, request = std::move(request)]() mutable {
    ProposeNow(std::move(request), [this, charge](group::ProposeOutcome outcome) {
      environment_.write_scheduler.Finish(charge, outcome);
      OnProposeOutcome(std::move(outcome));
    });
  };
  const bool queued = environment_.write_scheduler.Submit({
      .charge = charge,
      .deadline = deadline_,
      .start = std::move(start),
      // The write was never proposed, and the wait is not a sign of an unhealthy member.
      .expire = [this] { Fail(FailureToStatus(group::Failure::kOverloaded)); },
  });
  if (!queued) Fail(FailureToStatus(group::Failure::kOverloaded));
}

void Call::ProposeNow(kv::Request request, group::ProposeCallback done) {
  // Keep the principal, because the call may propose again on behalf of the same client.
  kv::Command command{std::move(request),
                      {.request_id = std::exchange(header_.request_id, {}),
                       .principal = header_.principal,
                       .member = header_.member}};
  if (command.header.is_deduplicated() && header_.principal.user.empty()) {
    command.header.client_hash = static_cast<uint8_t>(absl::HashOf(client().groups().back()));
  }
  backend().Propose(std::move(command), Deadline(), std::move(done));
}

void Call::OnProposeOutcome(group::ProposeOutcome outcome) {
  if (outcome.failure != group::Failure::kNone) return Fail(FailureToStatus(outcome.failure));
  if (outcome.result.error != kv::Error::kNone) return Fail(ToStatus(outcome.result.error));
  has_written_ = true;
  OnApplied(std::move(outcome.result));
}

void Call::OnApplied(kv::Result) {
  SYNOD_CHECK(false) << MethodName(method_);
}

}  // namespace synod::api
