#include "services/store/kv/standby/standby.h"

#include <algorithm>
#include <cstdint>
#include <iterator>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "absl/container/flat_hash_set.h"
#include "common/base/bytes.h"
#include "common/base/status_macros.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/lease/leases.h"
#include "services/store/kv/model/request_budget.h"
#include "services/store/kv/mvcc/mutation.h"
#include "services/store/kv/standby/standby_record.h"

namespace synod::kv {
namespace {

using MirroredChanges = std::span<const MirroredChange>;

// etcd's events do not tell the TTL of a lease. A later request corrects this one.
constexpr int64_t kUnknownLeaseTtl = 1;

// `offset` is the number of the revision's changes before the part.
std::string StagedKey(int64_t offset) {
  std::string key = "kv.staged.";
  AppendBigEndian(key, static_cast<uint64_t>(offset));
  return key;
}

class StandbyApplier {
 public:
  StandbyApplier(WriteSet& writes, State& state) : writes_(writes), state_(state) {}

  absl::StatusOr<Result> Run(const StandbyRequest& request) {
    ASSIGN_OR_RETURN(standby_, ReadStandbyState(writes_));
    ASSIGN_OR_RETURN(const bool is_applied, Apply(request));
    return Result{.response = StandbyResponse{is_applied, diverged_key_, standby_},
                  .revision = state_.revision,
                  .put_count = put_count_,
                  .delete_count = delete_count_};
  }

 private:
  // Returns false if the request was based on another state.
  absl::StatusOr<bool> Apply(const StandbyRequest& request) {
    if (!standby_.is_read_only() || request.epoch != standby_.epoch ||
        (standby_.etcd_cluster_id != 0 && request.etcd_cluster_id != standby_.etcd_cluster_id))
      return false;
    const bool is_at_position =
        request.revision == state_.revision && request.staged_changes == standby_.staged_changes;

    switch (request.step) {
      case StandbyStep::kMirror:
        if (!request.changes.empty() && !is_at_position) return false;
        RETURN_IF_ERROR(MirrorChanges(request.changes, request.is_partial));
        for (const MirroredLease& lease : request.leases) RETURN_IF_ERROR(MirrorLease(lease));
        break;
      case StandbyStep::kBeginSwitch:
        standby_.phase = StandbyPhase::kSwitching;
        ++standby_.epoch;
        break;
      case StandbyStep::kAbortSwitch:
        standby_.phase = StandbyPhase::kFollowing;
        ++standby_.epoch;
        break;
      case StandbyStep::kCommitSwitch:
        if (standby_.phase != StandbyPhase::kSwitching || !is_at_position ||
            standby_.staged_changes > 0)
          return false;
        standby_.phase = StandbyPhase::kSwitched;
        break;
    }
    standby_.etcd_cluster_id = request.etcd_cluster_id;
    writes_.PutMeta(kStandbyKey, EncodeStandbyState(standby_));
    return true;
  }

  absl::Status MirrorChanges(MirroredChanges changes, bool is_partial) {
    while (!changes.empty() && diverged_key_.empty()) {
      const auto is_later = [&](const MirroredChange& change) {
        return change.mod_revision != changes.front().mod_revision;
      };
      const MirroredChanges revision(changes.begin(), std::ranges::find_if(changes, is_later));
      changes = changes.subspan(revision.size());
      if (changes.empty() && is_partial) {
        Stage(revision);
      } else if (standby_.staged_changes > 0) {
        RETURN_IF_ERROR(CompleteStagedRevision(revision));
      } else {
        RETURN_IF_ERROR(ApplyRevision(revision));
      }
    }
    return absl::OkStatus();
  }

  void Stage(MirroredChanges part) {
    writes_.PutMeta(StagedKey(standby_.staged_changes),
                    EncodeCommand(StandbyRequest{.changes = {part.begin(), part.end()}}));
    standby_.staged_changes += std::ssize(part);
  }

  absl::Status CompleteStagedRevision(MirroredChanges last_part) {
    std::vector<MirroredChange> changes;
    while (std::ssize(changes) < standby_.staged_changes) {
      const std::string key = StagedKey(std::ssize(changes));
      std::string bytes;
      RETURN_IF_ERROR(writes_.GetMeta(key, &bytes).status());
      absl::StatusOr<Command> command = DecodeCommand(bytes);
      auto* const part = command.ok() ? std::get_if<StandbyRequest>(&command->request) : nullptr;
      if (part == nullptr || part->changes.empty()) return CorruptRecordError("staged part", key);
      std::ranges::move(part->changes, std::back_inserter(changes));
      writes_.EraseMeta(key);
    }
    standby_.staged_changes = 0;
    changes.insert(changes.end(), last_part.begin(), last_part.end());
    return ApplyRevision(changes);
  }

  absl::Status ApplyRevision(MirroredChanges changes) {
    // A mutation cannot be rolled back, so the checks come first. Only the first change of a key
    // can be compared with the stored version.
    absl::flat_hash_set<absl::string_view> checked_keys;
    for (const MirroredChange& change : changes) {
      if (!checked_keys.insert(change.put.key).second) continue;
      ASSIGN_OR_RETURN(const bool follows, FollowsStoredVersion(change));
      if (follows) continue;
      diverged_key_ = change.put.key;
      return absl::OkStatus();
    }

    Mutation mutation(writes_, {state_.revision, state_.compact_revision});
    RequestBudget budget(RulesOf(state_.cluster_version), /*max_response_bytes=*/0, /*max_keys=*/0);
    for (const MirroredChange& change : changes) {
      if (change.version == 0) {
        RETURN_IF_ERROR(mutation.DeleteRange({.key = change.put.key}, budget).status());
        continue;
      }
      if (change.put.lease != 0) RETURN_IF_ERROR(EnsureLease(change.put.lease));
      RETURN_IF_ERROR(mutation.Put(change.put, budget).status());
    }
    state_.revision = mutation.revision();
    put_count_ += mutation.put_count();
    delete_count_ += mutation.delete_count();
    return absl::OkStatus();
  }

  absl::StatusOr<bool> FollowsStoredVersion(const MirroredChange& change) const {
    Revision create_revision = change.mod_revision;
    int64_t version = 0;
    const auto read = [&](absl::string_view, const Version& stored) {
      create_revision = stored.create_revision;
      version = stored.version;
      return false;
    };
    RETURN_IF_ERROR(WalkLiveKeys(writes_, {change.put.key, {}}, {}, read));
    if (change.mod_revision != state_.revision + 1) return false;
    if (change.version == 0) return version > 0;
    return change.version == version + 1 && change.create_revision == create_revision;
  }

  absl::Status EnsureLease(int64_t id) {
    ASSIGN_OR_RETURN(const std::optional<LeaseRecord> stored, ReadLease(writes_, id));
    if (stored.has_value()) return absl::OkStatus();
    return GrantLease(writes_, {.id = id, .ttl = kUnknownLeaseTtl}).status();
  }

  // An ended lease stays until the revision that deletes its keys has arrived.
  absl::Status MirrorLease(const MirroredLease& lease) {
    ASSIGN_OR_RETURN(std::optional<LeaseRecord> stored, ReadLease(writes_, lease.id));
    if (lease.ttl == 0) {
      bool has_keys = false;
      RETURN_IF_ERROR(WalkLeaseKeys(writes_, lease.id, [&](absl::string_view) {
        has_keys = true;
        return false;
      }));
      if (!has_keys) writes_.EraseMeta(LeaseKey(lease.id));
      return absl::OkStatus();
    }
    if (!stored.has_value())
      return GrantLease(writes_, {.id = lease.id, .ttl = lease.ttl}).status();
    stored->ttl = lease.ttl;
    writes_.PutMeta(LeaseKey(lease.id), EncodeLease(*stored));
    return absl::OkStatus();
  }

  WriteSet& writes_;
  State& state_;
  StandbyState standby_;
  std::string diverged_key_;
  uint32_t put_count_ = 0;
  uint32_t delete_count_ = 0;
};

}  // namespace

absl::StatusOr<Result> ApplyStandbyRequest(const StandbyRequest& request, WriteSet& writes,
                                           State& state) {
  return StandbyApplier(writes, state).Run(request);
}

}  // namespace synod::kv
