#include "services/tools/conversion/old_log.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "services/paxos/record.h"
#include "services/storage/log/acceptor_log.h"
#include "services/storage/log/log_recovery.h"
#include "services/tools/conversion/copy_file.h"
#include "services/tools/conversion/errors.h"
#include "services/tools/conversion/old_commands.h"

namespace synod::conversion {
namespace {

constexpr uint64_t kMaxSegmentBytes = 1 << 30;

absl::StatusOr<std::unique_ptr<storage::AcceptorLog>> OpenLog(const std::string& dir,
                                                              storage::LogIdentity identity,
                                                              uint64_t new_incarnation = 0) {
  return storage::OpenAcceptorLog(storage::Env::Posix(),
                                  {.dir = dir,
                                   .cluster = identity.cluster,
                                   .node = identity.node,
                                   .large_segment_bytes = kMaxSegmentBytes,
                                   .spare_segments = 0,
                                   .new_incarnation = new_incarnation},
                                  storage::OnReadError::kFail);
}

absl::Status CopyLogAsCurrentFormat(const std::string& old_dir, const std::string& copy_dir,
                                    storage::LogIdentity identity) {
  storage::Env* const env = storage::Env::Posix();
  RETURN_IF_ERROR(env->CreateDirs(copy_dir));
  ASSIGN_OR_RETURN(const std::vector<std::string> names, env->List(old_dir));
  for (const std::string& name : names) {
    if (name.starts_with("manifest-") || name.starts_with("segment-"))
      RETURN_IF_ERROR(CopyFile(old_dir, copy_dir, name));
  }
  return storage::WriteIdentity(env, copy_dir, identity);
}

// Damage at or below `applied` does not matter, because the new log omits these slots.
bool HasAllVotesAfter(const storage::LogState& log, Slot applied) {
  return log.truncated_through <= applied && log.lost_through == paxos::Ballot() &&
         (log.unknown_votes.empty() || log.unknown_votes.back().slot <= applied) &&
         (log.reopened_slots.empty() || log.reopened_slots.back() <= applied);
}

absl::StatusOr<paxos::Value> ConvertValue(const paxos::Value& value, bool follows_chosen,
                                          CommandConverter& converter) {
  if (value.is_no_op()) return value;
  std::vector<paxos::Command> commands;
  if (value.kind() == paxos::Value::Kind::kConfiguration) {
    const paxos::CommandView change = value.configuration();
    commands.push_back(
        {change.id, std::string(change.payload), paxos::CommandKind::kConfiguration});
  }
  for (const paxos::CommandView& command : value.Commands()) {
    ASSIGN_OR_RETURN(std::string payload, converter.Convert(command.payload, follows_chosen));
    commands.push_back({command.id, std::move(payload)});
  }
  return paxos::Value::FromCommands(commands);
}

absl::StatusOr<std::vector<paxos::Record>> ConvertVotes(const storage::AcceptorLog& log,
                                                        const ConvertedState& state) {
  const Slot chosen = std::max(log.State().chosen_hint, state.state.applied);
  ASSIGN_OR_RETURN(const auto votes, log.ReadAbove(state.state.applied));
  CommandConverter converter(*state.engine);
  std::vector<paxos::Record> records;
  Slot last_learned = state.state.applied;
  for (const paxos::AcceptedValue& vote : votes) {
    ASSIGN_OR_RETURN(paxos::Value value,
                     ConvertValue(vote.value, vote.slot <= chosen.next(), converter));
    if (vote.slot > chosen) {
      records.emplace_back(paxos::AcceptedRecord{vote.slot, vote.ballot, std::move(value), chosen});
    } else if (vote.slot == last_learned.next()) {
      records.emplace_back(paxos::LearnedRecord{vote.slot, std::move(value)});
      last_learned = vote.slot;
    }
  }
  if (last_learned != chosen) return NeedsCleanStopError("the log lacks a chosen slot");
  return records;
}

}  // namespace

absl::StatusOr<storage::LogIdentity> ReadOldIdentity(const std::string& dir) {
  storage::Env* const env = storage::Env::Posix();
  auto identity = storage::ReadIdentity(env, dir, storage::kLastLogFormatOfRelease1);
  if (absl::IsNotFound(identity.status())) {
    return absl::NotFoundError(
        absl::StrCat(dir, " holds no log; specify the --data-dir of a member of release 1.1.0"));
  }
  if (!absl::IsFailedPrecondition(identity.status())) return identity;
  if (storage::ReadIdentity(env, dir).ok())
    return absl::FailedPreconditionError("this release opens the directory without a conversion");
  return absl::FailedPreconditionError(absl::StrCat(
      dir, " was not last used by release 1.1.0. If it is older, ", NotFinalizedError().message()));
}

absl::StatusOr<int64_t> ConvertLog(const std::string& old_dir, const std::string& scratch_dir,
                                   const std::string& new_dir, const ConvertedState& state) {
  ASSIGN_OR_RETURN(const storage::LogIdentity identity, ReadOldIdentity(old_dir));
  RETURN_IF_ERROR(CopyLogAsCurrentFormat(old_dir, scratch_dir, identity));
  ASSIGN_OR_RETURN(const auto old_log, OpenLog(scratch_dir, identity));
  const storage::LogState old = old_log->State();
  if (!HasAllVotesAfter(old, state.state.applied))
    return NeedsCleanStopError("this member has not finished repairing its log or its state");

  ASSIGN_OR_RETURN(std::vector<paxos::Record> records, ConvertVotes(*old_log, state));
  const auto slot_count = static_cast<int64_t>(records.size());
  if (old.promised != paxos::Ballot()) records.emplace_back(paxos::PromiseRecord{old.promised});
  records.emplace_back(paxos::PeerIncarnationsRecord{old.incarnations});
  if (old.may_vote) records.emplace_back(paxos::MayVoteRecord{old.incarnations});

  // With the same incarnation, the other members continue to count this member's votes.
  ASSIGN_OR_RETURN(const auto log, OpenLog(new_dir, identity, old_log->incarnation()));
  RETURN_IF_ERROR(log->TruncateThrough(state.state.applied, storage::TruncationKind::kDurable));
  RETURN_IF_ERROR(log->Append(records));
  RETURN_IF_ERROR(log->Sync());
  return slot_count;
}

}  // namespace synod::conversion
