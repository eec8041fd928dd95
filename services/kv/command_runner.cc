#include "services/kv/command_runner.h"

#include <optional>
#include <string>
#include <utility>
#include <variant>

#include "absl/strings/str_cat.h"
#include "services/kv/auth/access.h"
#include "services/kv/dedup/lookup.h"
#include "services/kv/dedup/table.h"
#include "services/kv/leases.h"
#include "services/kv/txn.h"

namespace synod::kv {
namespace {

std::string PasswordHashOf(const RightsChange& change) {
  if (const auto* add = std::get_if<AddUser>(&change)) return add->password_hash;
  if (const auto* update = std::get_if<ChangePassword>(&change)) return update->password_hash;
  return "";
}

}  // namespace

absl::StatusOr<Result> CommandRunner::Run(absl::string_view command) {
  const absl::StatusOr<Command> decoded = DecodeCommand(command);
  if (!decoded.ok()) {
    // Skipping the command would silently diverge from the replicas that can decode it.
    return absl::FailedPreconditionError(absl::StrCat(
        "cannot decode a command of ", command.size(), " bytes in slot ",
        state_.applied.next().value(), "; if a newer release wrote it, upgrade this member"));
  }
  answer_bytes_ = 0;
  return decoded->header.deduplicated() ? RunOnce(*decoded) : RunNow(*decoded);
}

absl::StatusOr<Error> CommandRunner::CheckRights(const Command& command) const {
  if (!rights_->enabled() || command.header.internal()) return Error::kNone;
  return CheckAccess(*rights_, command.header.asker, AccessOf(command.request), writes_);
}

absl::StatusOr<Result> CommandRunner::RunNow(const Command& command) {
  const absl::StatusOr<Error> denial = CheckRights(command);
  if (!denial.ok()) return denial.status();
  if (*denial != Error::kNone) return Refuse(*denial);
  const Error error = Refusal(alarms_.raised(), command.request);
  if (error != Error::kNone) return Refuse(error);
  writes_.Begin();
  header_ = command.header;
  const bool timed = clock_ != nullptr && !std::holds_alternative<PutRequest>(command.request);
  const absl::Duration start = timed ? clock_->Monotonic() : absl::ZeroDuration();
  absl::StatusOr<Result> result =
      std::visit([this](const auto& request) { return Do(request); }, command.request);
  if (timed && result.ok()) result->apply_time = clock_->Monotonic() - start;
  return result;
}

absl::StatusOr<Result> CommandRunner::RunOnce(const Command& command) {
  auto retry = FindRetryResult(writes_, *rights_, state_.revision, command);
  if (!retry.ok()) return retry.status();
  if (retry->has_value()) {
    answer_bytes_ = (*retry)->large_response_bytes;
    return std::move((*retry)->result);
  }
  absl::StatusOr<Result> result = RunNow(command);
  if (!result.ok()) return result;
  const absl::Status status = DedupTable(writes_, state_, dedup_limits_).Record(command, *result);
  if (!status.ok()) return status;
  return result;
}

Result CommandRunner::Answer(Response response) const {
  return {.error = Error::kNone, .response = std::move(response), .revision = state_.revision};
}

Result CommandRunner::Refuse(Error error) const {
  return {.error = error, .response = {}, .revision = state_.revision};
}

template <class T>
absl::StatusOr<Result> CommandRunner::Finish(const Mutation& mutation, absl::StatusOr<T> response,
                                             const Allowance& allowance) {
  if (!response.ok()) return response.status();
  if (allowance.error() != Error::kNone) {
    writes_.Undo();
    return Refuse(allowance.error());
  }
  answer_bytes_ = kMaxResultBytes - allowance.answer_bytes();
  state_.revision = mutation.revision();
  return Answer(*std::move(response));
}

absl::StatusOr<Result> CommandRunner::Do(const PutRequest& request) {
  const absl::StatusOr<Error> error = CheckPut(writes_, request);
  if (!error.ok()) return error.status();
  if (*error != Error::kNone) return Refuse(*error);
  Mutation mutation(writes_, bounds());
  Allowance allowance(kMaxResultBytes);
  return Finish(mutation, mutation.Put(request, allowance), allowance);
}

absl::StatusOr<Result> CommandRunner::Do(const DeleteRangeRequest& request) {
  Mutation mutation(writes_, bounds());
  Allowance allowance(kMaxResultBytes);
  return Finish(mutation, mutation.DeleteRange(request, allowance), allowance);
}

absl::StatusOr<Result> CommandRunner::Do(const TxnRequest& request) {
  Allowance allowance(kMaxResultBytes, kMaxKeys);
  const absl::StatusOr<Choices> choices = Choose(writes_, request, allowance);
  if (!choices.ok()) return choices.status();
  if (allowance.error() != Error::kNone) return Refuse(allowance.error());
  const absl::StatusOr<Error> error = CheckTxn(writes_, request, *choices, bounds());
  if (!error.ok()) return error.status();
  if (*error != Error::kNone) return Refuse(*error);
  Mutation mutation(writes_, bounds());
  return Finish(mutation, RunTxn(mutation, request, *choices, allowance), allowance);
}

// `physical` changes when the caller is answered, not what happens: nothing is rewritten, and
// history below the floor is unreadable at once.
absl::StatusOr<Result> CommandRunner::Do(const CompactRequest& request) {
  if (request.revision <= state_.floor) return Refuse(Error::kCompacted);
  if (request.revision > state_.revision) return Refuse(Error::kFutureRevision);
  state_.floor = request.revision;
  return Answer(CompactResponse());
}

absl::StatusOr<Result> CommandRunner::Do(const AlarmRequest& request) {
  AlarmResponse response = request.action == AlarmAction::kActivate
                               ? alarms_.Activate(request.alarm)
                               : alarms_.Deactivate(request.alarm);
  if (!response.alarms.empty()) writes_.PutMeta(kAlarmsKey, alarms_.Encode());
  return Answer(std::move(response));
}

absl::StatusOr<Result> CommandRunner::Do(const RightsRequest& request) {
  const auto changed = std::make_shared<Rights>(*rights_);
  const Error error = changed->Apply(request.change);
  if (error != Error::kNone) return Refuse(error);
  std::string bytes = changed->Encode();
  if (bytes.size() > Rights::kMostBytes) return Refuse(Error::kTooManyRights);
  writes_.PutMeta(kRightsKey, std::move(bytes));
  rights_ = changed;
  if (const auto* deleted = std::get_if<DeleteUser>(&request.change)) {
    const absl::Status status =
        DedupTable(writes_, state_, dedup_limits_).RemoveUser(deleted->name);
    if (!status.ok()) return status;
  }
  return Answer(RightsResponse{PasswordHashOf(request.change)});
}

absl::StatusOr<Result> CommandRunner::Do(const OpenSessionRequest& request) {
  const absl::StatusOr<int64_t> id =
      DedupTable(writes_, state_, dedup_limits_).OpenSession(header_.asker.user, request.secret);
  if (!id.ok()) return id.status();
  return Answer(OpenSessionResponse{*id});
}

absl::StatusOr<Result> CommandRunner::Do(const LeaseGrantRequest& request) {
  const auto present = ReadLease(writes_, request.id);
  if (!present.ok()) return present.status();
  if (present->has_value()) return Refuse(Error::kLeaseExists);
  const absl::StatusOr<LeaseGrantResponse> granted = GrantLease(writes_, request);
  if (!granted.ok()) return granted.status();
  return Answer(*granted);
}

absl::StatusOr<Result> CommandRunner::Do(const LeaseRevokeRequest& request) {
  const absl::StatusOr<bool> valid = HasLeases(writes_, header_);
  if (!valid.ok()) return valid.status();
  if (!*valid) return Refuse(Error::kLeaderChanged);
  Mutation mutation(writes_, bounds());
  const auto revoked = RevokeLease(writes_, mutation, request);
  if (!revoked.ok()) return revoked.status();
  if (!revoked->has_value()) return Refuse(Error::kLeaseNotFound);
  state_.revision = mutation.revision();
  return Answer(**revoked);
}

absl::StatusOr<Result> CommandRunner::Do(const LeaseCheckpointRequest& request) {
  const auto response = CheckpointLeases(writes_, header_, request);
  if (!response.ok()) return response.status();
  if (!response->has_value()) return Refuse(Error::kLeaderChanged);
  return Answer(**response);
}

}  // namespace synod::kv
