#include "services/api/store/feed_calls.h"

#include <algorithm>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/status_macros.h"
#include "services/api/store/store_query.h"
#include "services/api/wire/error_table.h"
#include "services/store/kv/change_feed.h"
#include "services/store/kv/lease_reads.h"
#include "services/store/kv/mvcc/time_index.h"

namespace synod::api {
namespace {

constexpr size_t kMaxChangePageBytes = 8 << 20;
// Each shard may fill an equal part of a page. The number of parts is limited, because pages would
// otherwise be tiny when one of many shards has all the changes.
constexpr int kMaxChangePageParts = 4;
constexpr uint32_t kDefaultLeasesPerPage = 1000;
constexpr uint32_t kMaxLeasesPerPage = 10'000;

void FillStoreLease(const kv::Lease& lease, storepb::Lease& out) {
  out.set_id(lease.id);
  out.set_ttl_seconds(lease.ttl);
}

// After the alignment, no shard can write at or below the current revision. The call then collects
// a page from each shard, and merges the pages on a read thread.
//
// On a saturated cluster, waiting for a quorum takes longer than writing a page. A cursor that has
// not caught up therefore carries the result of the alignment, which the next calls reuse.
class ChangesQuery {
 public:
  ChangesQuery(Call* call, storepb::ChangesRequest* request, StoreReads* reads)
      : call_(*call), request_(*request), query_(call, reads, [this] {
          backlog_.reset();  // The shards have changed, so they must be aligned again.
          Authorize();
        }) {}

  void Start() {
    if (!ParseCursor())
      return call_.Fail(absl::InvalidArgumentError("synod: invalid change cursor"));
    Authorize();
  }

 private:
  // The first part of a client's continuation.
  struct Backlog {
    kv::Revision revision;  // The involved shards have reached it.
    Slot root_slot;  // Includes all shards and leases that the changes through `revision` involve.
  };

  size_t page_bytes() const {
    return std::min(kMaxChangePageBytes, call_.options().memory.one_read() / 4);
  }

  // Removes the Backlog from the request's cursor, and keeps it if this member can use it.
  bool ParseCursor() {
    const storepb::ChangeCursor& from = request_.from();
    if (from.continuation().empty()) return kv::IsValidCursor(from);
    ByteReader bytes(from.continuation());
    const Backlog backlog{static_cast<kv::Revision>(bytes.ReadFixed<uint64_t>()),
                          Slot(bytes.ReadFixed<uint64_t>())};
    request_.mutable_from()->set_continuation(std::string(bytes.remaining()));
    if (!bytes.ok() || !kv::IsValidCursor(from)) return false;
    if (from.revision() + 1 < backlog.revision &&
        backlog.root_slot <= call_.backend().View()->applied())
      backlog_ = backlog;
    return true;
  }

  kv::RequiredAccess RequiredAccess() const {
    return request_.has_filter() ? ReadAccessTo(request_.filter().prefix()) : AdminAccess();
  }

  shardpb::ShardMap InvolvedShards(const kv::ReadView& view) const {
    return kv::ShardsWithChanges(view, request_.filter().prefix(),
                                 request_.has_from() ? request_.from().revision() : INT64_MAX);
  }

  void Authorize() {
    call_.Authorize({.access = RequiredAccess(), .linearizable = !backlog_},
                    [this] { AlignShards(); });
  }

  void AlignShards() {
    map_ = InvolvedShards(*call_.backend().View());
    if (backlog_) return OnAligned(backlog_->revision);
    std::vector<std::string> shards;
    for (const shardpb::Shard& shard : map_.shards()) shards.push_back(shard.name());
    query_.Align(std::move(shards), [this](kv::Revision revision) { OnAligned(revision); });
  }

  void OnAligned(kv::Revision revision) {
    if (const kv::Revision last = request_.filter().last_revision(); last > 0)
      revision = std::min(revision, last);
    response_.set_current_revision(revision);
    response_.set_time_ms(absl::ToUnixMillis(call_.environment().ClusterTime()));
    const storepb::ChangeCursor& from = request_.from();
    if (from.revision() > revision - (from.continuation().empty() ? 0 : 1))
      return call_.Fail(ToStatus(kv::Error::kFutureRevision));
    if (!request_.has_from() || from.revision() == revision) {
      response_.mutable_to()->set_revision(revision);
      return OnPages({});
    }
    shardpb::Request request;
    shardpb::ChangePageRequest& page = *request.mutable_change_page();
    *page.mutable_from() = from;
    page.set_omit_kept_values(request_.omit_kept_values());
    if (request_.has_filter()) *page.mutable_filter() = request_.filter();
    // Stop one revision short of the end of a backlog, because only a new alignment may report that
    // the client has caught up.
    page.set_last_revision(backlog_ ? revision - 1 : revision);
    page.set_max_bytes(page_bytes() / std::clamp(map_.shards_size(), 1, kMaxChangePageParts));
    StoreQuery::Requests requests = {{etcd::kRootShard, request}};
    for (const shardpb::Shard& shard : map_.shards()) requests[shard.name()] = request;
    query_.ReadFromShards(std::move(requests), [this](StoreQuery::Responses responses) {
      OnPages(std::move(responses));
    });
  }

  void OnPages(StoreQuery::Responses responses) {
    for (auto& [shard, response] : responses) {
      const auto& page = pages_.emplace_back(std::move(*response.mutable_change_page()));
      if (!page.has_to() || !kv::IsValidCursor(page.to()) ||
          page.changes_size() != page.sub_revisions_size() ||
          page.changes_size() != page.keeps_value_size() ||
          page.changes_size() != page.earliest_times_ms_size() ||
          page.changes_size() != page.latest_times_ms_size()) {
        return call_.Fail(absl::InternalError("synod: a shard sent a malformed response"));
      }
    }
    // The view must be newer than the alignment. See Backlog::root_slot.
    call_.ResetDeadline();
    call_.Read({.access = RequiredAccess(),
                .linearizable = !backlog_ && kv::IsSharded(call_.backend().View()->shard_state()),
                .kind = ReadKind::kRange},
               [this](const kv::ReadView& view) { MergePages(view); });
  }

  void MergePages(const kv::ReadView& view) {
    std::vector<shardpb::ChangePage> pages = std::exchange(pages_, {});
    if (!kv::HasShardsOf(map_, InvolvedShards(view))) {
      response_.Clear();
      return call_.loop().Post([this] { query_.Restart(); });
    }
    if (!pages.empty()) {
      if (kv::MayLackShardHistory(view, request_.from().revision()))
        return call_.Fail(ToStatus(kv::Error::kCompacted));
      kv::MergeChangePages(std::move(pages), page_bytes(), response_);
      if (response_.to().revision() < response_.current_revision())
        AddToCursor(backlog_.value_or(Backlog{response_.current_revision(), view.applied()}));
    }
    response_.set_compact_revision(std::max<kv::Revision>(view.compact_revision(), 0));
    if (request_.has_filter()) return RespondToQuery(call_, response_, view.revision());
    if (const kv::Error error = SetLeases(view); error != kv::Error::kNone)
      return call_.reader().FailOrRestart(error);
    if (const kv::Error error = CheckHistory(view); error != kv::Error::kNone)
      return call_.reader().FailOrRestart(error);
    response_.set_cluster_uuid(call_.backend().Status().cluster_uuid.ToString());
    response_.set_auth_digest(request_.auth_digest());
    if (!backlog_ || request_.auth_digest().empty())
      SetAuth(view.auth());  // The view may be stale.
    const shardpb::ShardMap& map = ShardMapOf(view);
    response_.set_shard_map_version(std::max(map.version(), request_.shard_map_version()));
    if (map.version() > request_.shard_map_version())
      response_.set_shard_map(map.SerializeAsString());
    RespondToQuery(call_, response_, view.revision());
  }

  void AddToCursor(const Backlog& backlog) {
    std::string bytes;
    AppendFixed(bytes, static_cast<uint64_t>(backlog.revision));
    AppendFixed(bytes, backlog.root_slot.value());
    response_.mutable_to()->mutable_continuation()->insert(0, bytes);
  }

  kv::Error CheckHistory(const kv::ReadView& view) {
    return view.ReadVersions(
        call_.reader().limits(), [&](const kv::Versions& versions) -> absl::Status {
          kv::HistoryMark mark = {request_.history_mark().revision(),
                                  request_.history_mark().time_ms()};
          ASSIGN_OR_RETURN(const bool was_rolled_back, kv::WasRolledBack(versions, mark));
          // The member that serves the next page of a backlog may have only Backlog::root_slot.
          if (!backlog_ && !was_rolled_back) {
            ASSIGN_OR_RETURN(mark, kv::AdvanceHistoryMark(versions, mark));
          }
          response_.set_was_rolled_back(was_rolled_back);
          response_.mutable_history_mark()->set_revision(mark.revision);
          response_.mutable_history_mark()->set_time_ms(mark.time_ms);
          return absl::OkStatus();
        });
  }

  kv::Error SetLeases(const kv::ReadView& view) {
    response_.clear_leases();
    std::set<int64_t> ids;
    for (const mvccpb::KeyValue& change : response_.changes()) {
      if (change.lease() == 0 || !ids.insert(change.lease()).second) continue;
      if (call_.reader().limits().is_cancelled()) return kv::Error::kCancelled;
      const auto lease = kv::FindLease(view, change.lease());
      if (!lease) return lease.error();
      if (lease->has_value()) FillStoreLease(**lease, *response_.add_leases());
    }
    return kv::Error::kNone;
  }

  // Enabling authentication is the only exported change that keeps the auth revision.
  void SetAuth(const kv::AuthStore& auth) {
    response_.set_auth_digest(
        absl::StrCat(response_.cluster_uuid(), "/", auth.revision(), "/", auth.enabled()));
    if (response_.auth_digest() == request_.auth_digest()) return;
    kv::AuthStore exported = auth;
    exported.ClearTokenKey();
    response_.set_auth_store(exported.Encode());
  }

  Call& call_;
  storepb::ChangesRequest& request_;
  StoreQuery query_;
  storepb::ChangesResponse response_;
  std::optional<Backlog> backlog_;
  shardpb::ShardMap map_;  // InvolvedShards() before the alignment.
  std::vector<shardpb::ChangePage> pages_;
};

void Changes(Call& call, storepb::ChangesRequest& request, StoreReads* reads) {
  call.Own<ChangesQuery>(&call, &request, reads).Start();
}

void ListLeases(Call& call, const storepb::ListLeasesRequest& request) {
  const size_t limit =
      request.limit() == 0 ? kDefaultLeasesPerPage : std::min(request.limit(), kMaxLeasesPerPage);
  const ReadOptions options{.access = AdminAccess(), .kind = ReadKind::kRange};
  call.Read(options, [&call, &request, limit](const kv::ReadView& view) {
    auto leases = kv::ListLeases(view, request.after_id(), limit + 1);
    if (!leases) return call.reader().FailOrRestart(leases.error());

    storepb::ListLeasesResponse response;
    response.set_more(leases->size() > limit);
    if (response.more()) leases->pop_back();
    for (const kv::Lease& lease : *leases) FillStoreLease(lease, *response.add_leases());
    call.Respond(std::move(response), view.revision());
  });
}

}  // namespace

ShardResult ReadShardChanges(const shardpb::Request& request, const kv::ReadView& view,
                             kv::ReadLimits limits) {
  std::string lost_key;
  limits.lost_key = &lost_key;
  auto page = kv::ReadChangePage(view, request.change_page(), limits);
  const kv::Error error = page.error_or(kv::Error::kNone);
  if (error == kv::Error::kFutureRevision) return StaleMapError();  // The shard was not aligned.
  if (error == kv::Error::kUnreadable) return UnreadableError(lost_key);
  if (error != kv::Error::kNone) return ToStatus(error);
  shardpb::Response response;
  *response.mutable_change_page() = *std::move(page);
  return response;
}

void RegisterFeedCalls(const CallRegistry& calls, StoreReads* reads) {
  calls.Add(Method::kChanges, Changes, {}, reads);
  calls.Add(Method::kListLeases, ListLeases);
}

}  // namespace synod::api
