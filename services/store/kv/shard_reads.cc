#include "services/store/kv/shard_reads.h"

#include <algorithm>
#include <string>
#include <utility>

#include "common/base/status_macros.h"
#include "services/store/kv/lease/leases.h"
#include "services/store/kv/shard/export.h"
#include "services/store/kv/shard/shard_record.h"

namespace synod::kv {
namespace {

constexpr size_t kMaxPurgedKeyBytes = 4 << 20;  // per command

Error ReadToCompletion(const ReadView& view, absl::FunctionRef<absl::Status(const Versions&)> read,
                       std::string* lost_key = nullptr) {
  return view.ReadVersions({.is_cancelled = [] { return false; }, .lost_key = lost_key}, read);
}

void SetGrant(LeaseGrantId grant, shardpb::Grant& out) {
  out.set_lease(grant.lease);
  out.set_grant_id(grant.grant_id);
}

// Returns the first grant after `after` that has a record in the lease index.
absl::StatusOr<std::optional<LeaseGrantId>> FindNextGrant(const Versions& versions,
                                                          LeaseGrantId after) {
  constexpr LeaseGrantId kLastGrant{-1, -1};
  std::optional<LeaseGrantId> grant;
  RETURN_IF_ERROR(versions.WalkMeta(LeaseIndexEnd(after), LeaseIndexEnd(kLastGrant),
                                    [&](absl::string_view index_key, absl::string_view) {
                                      grant = GrantOfLeaseIndexKey(index_key);
                                      return false;
                                    }));
  return grant;
}

}  // namespace

ReadResult<shardpb::ExportResponse> ExportPage(const ReadView& view,
                                               const shardpb::ExportRequest& request,
                                               size_t max_bytes, std::string* lost_key) {
  const shardpb::ShardState& state = *view.shard_state();
  const shardpb::Range* const range = etcd::FindMovingRange(state.map());
  if (range == nullptr || range->owner() != state.name() || range->copy_id() != request.copy_id())
    return std::unexpected(Error::kWrongShard);
  // Other keys keep raising the revision, so the copy of a frozen range needs a fixed end.
  const Revision last_revision =
      state.frozen_revision() > 0 ? state.frozen_revision() : view.revision();
  const shardpb::Cursor& from = request.from();
  const bool is_within_revision = from.sub_revision() > 0 || !from.change_key().empty();
  if (from.revision() > last_revision - (is_within_revision ? 1 : 0))
    return std::unexpected(Error::kFutureRevision);

  shardpb::ExportResponse response;
  // A copy without keys needs no history, so a compaction cannot overtake it.
  if (HasCopiedKeys(from) && from.revision() < std::min(view.compact_revision(), last_revision)) {
    response.set_is_compacted(true);
    return response;
  }
  shardpb::Import& page = *response.mutable_page();
  page.set_copy_id(request.copy_id());
  *page.mutable_from() = from;
  const auto fill = [&](const Versions& versions) {
    return FillExportPage(versions, SpanOfPrefix(range->prefix()), last_revision, max_bytes, page);
  };
  const Error error = ReadToCompletion(view, fill, lost_key);
  if (error != Error::kNone) return std::unexpected(error);
  response.set_is_caught_up(page.to().has_all_keys() && page.to().revision() == last_revision);
  return response;
}

ReadResult<std::optional<shardpb::Purge>> PlanPurge(const ReadView& view,
                                                    const shardpb::PurgeRequest& request,
                                                    int max_keys) {
  const shardpb::ShardState& state = *view.shard_state();
  const std::optional<int> index = FindPurge(state, request.prefix(), request.phase_version());
  if (!index) return std::unexpected(Error::kWrongShard);
  const shardpb::PurgeProgress& progress = state.purges(*index);
  if (progress.is_complete()) return std::nullopt;

  shardpb::Purge purge;
  purge.set_prefix(request.prefix());
  purge.set_phase_version(request.phase_version());
  int key_count = 0;
  size_t key_bytes = 0;
  const auto add = [&](absl::string_view key, absl::string_view) {
    const bool fits = key_count++ < max_keys && key_bytes < kMaxPurgedKeyBytes;
    if (!fits) purge.set_end_key(std::string(key));
    key_bytes += key.size();
    return fits;
  };
  const Span span = Intersect(SpanOfPrefix(request.prefix()), {progress.next_key(), ""});
  const Error error = ReadToCompletion(view, [&](const Versions& versions) {
    return versions.WalkNewest(span.lower, span.upper, add);
  });
  if (error != Error::kNone) return std::unexpected(error);
  return purge;
}

ReadResult<shardpb::ListGrantsResponse> ListGrants(const ReadView& view,
                                                   const shardpb::ListGrantsRequest& request,
                                                   int max_grants) {
  shardpb::ListGrantsResponse response;
  LeaseGrantId grant{request.after().lease(), request.after().grant_id()};
  const auto add_grant = [&](absl::string_view) {
    SetGrant(grant, *response.add_grants());
    return false;
  };
  const Error error = ReadToCompletion(view, [&](const Versions& versions) -> absl::Status {
    for (int i = 0; i < max_grants; ++i) {
      ASSIGN_OR_RETURN(const std::optional<LeaseGrantId> next, FindNextGrant(versions, grant));
      if (!next) return absl::OkStatus();
      grant = *next;
      RETURN_IF_ERROR(WalkGrantIndex(versions, grant, {}, KeyAccess::kOwned, add_grant));
    }
    SetGrant(grant, *response.mutable_next());
    return absl::OkStatus();
  });
  if (error != Error::kNone) return std::unexpected(error);
  return response;
}

Error WalkGrantKeys(const ReadView& view, LeaseGrantId grant, const Span& span,
                    FrozenKeys frozen_keys, IsCancelled is_cancelled,
                    absl::FunctionRef<bool(absl::string_view key)> visit) {
  const KeyAccess min_access =
      frozen_keys == FrozenKeys::kSkip ? KeyAccess::kWritable : KeyAccess::kOwned;
  return view.ReadVersions({is_cancelled}, [&](const Versions& versions) {
    return WalkGrantIndex(versions, grant, span, min_access, visit);
  });
}

ReadResult<LeaseRecord> FindLeaseRecord(const ReadView& root_view, int64_t id) {
  LeaseRecord record;
  const Error error = ReadToCompletion(root_view, [&](const Versions& versions) -> absl::Status {
    ASSIGN_OR_RETURN(const std::optional<LeaseRecord> found, ReadLease(versions, id));
    if (found) record = *found;
    return absl::OkStatus();
  });
  if (error != Error::kNone) return std::unexpected(error);
  return record;
}

ReadResult<bool> HasGrantEnded(const ReadView& root_view, LeaseGrantId grant) {
  bool has_ended = false;
  const Error error = ReadToCompletion(root_view, [&](const Versions& versions) -> absl::Status {
    ASSIGN_OR_RETURN(has_ended, IsEndedGrant(versions, grant));
    return absl::OkStatus();
  });
  if (error != Error::kNone) return std::unexpected(error);
  return has_ended;
}

}  // namespace synod::kv
