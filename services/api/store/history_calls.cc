#include "services/api/store/history_calls.h"

#include <algorithm>
#include <limits>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/time/time.h"
#include "common/base/status_macros.h"
#include "common/base/time_text.h"
#include "services/api/wire/error_table.h"
#include "services/api/wire/etcd_codec.h"
#include "services/store/kv/change_feed.h"
#include "services/store/kv/mvcc/time_index.h"
#include "services/store/kv/read/key_history.h"
#include "services/store/kv/shard/placement.h"

namespace synod::api {
namespace {

constexpr uint32_t kMaxHistoryPageVersions = 1000;
// Only the first version of a page can exceed these limits on its values.
constexpr size_t kMaxHistoryPageBytes = 1 << 20;
constexpr size_t kMaxHistoryReadBytes = 16 << 20;  // Counts the bytes before truncation.
// A client whose clock is ahead by less than this can still request the present.
constexpr int64_t kMaxClientClockLeadMs = 2000;

absl::string_view NameOfLocalShard(const kv::ReadView& view) {
  if (view.shard_state() == nullptr) return etcd::kRootShard;
  return view.shard_state()->name();
}

// Returns the last revision that the previous owner of `range` serves, or 0 if there is none.
kv::Revision PreviousOwnerRevision(const shardpb::Range* range) {
  return range != nullptr && range->phase() == shardpb::Range::MOVED ? range->final_revision() : 0;
}

std::string FormatUtcMillis(int64_t time_ms) {
  return FormatTimeText(absl::FromUnixMillis(time_ms), absl::UTCTimeZone());
}

// Adds the versions after `page.next_revision()`. Raises that revision if the page becomes full.
absl::Status FillHistoryPage(const kv::Versions& versions, const storepb::HistoryRequest& request,
                             kv::RevisionBounds bounds, storepb::HistoryResponse& page) {
  const uint32_t limit = request.limit() == 0 ? kMaxHistoryPageVersions
                                              : std::min(request.limit(), kMaxHistoryPageVersions);
  kv::ValueReader values(versions);
  size_t page_bytes = 0;
  size_t read_bytes = 0;
  const auto add = [&](kv::Version version) -> absl::StatusOr<bool> {
    if (version.mod_revision() <= page.next_revision()) return false;
    const size_t size = version.value_size();
    const size_t sent_size =
        request.max_value_bytes() == 0 ? size : std::min<size_t>(size, request.max_value_bytes());
    page_bytes += sent_size;
    read_bytes += size;
    const bool is_full = std::cmp_equal(page.versions_size(), limit) ||
                         page_bytes > kMaxHistoryPageBytes || read_bytes > kMaxHistoryReadBytes;
    if (is_full && !page.versions().empty()) {
      page.set_next_revision(page.versions().rbegin()->kv().mod_revision() - 1);
      return false;
    }
    RETURN_IF_ERROR(values.Fetch(request.key(), &version));
    version.value = version.value.substr(0, sent_size);
    ASSIGN_OR_RETURN(const auto time, kv::FindRevisionTime(versions, version.mod_revision()));
    storepb::HistoryResponse::Version& entry = *page.add_versions();
    ToProto(kv::ToKeyValue(/*key=*/"", version), *entry.mutable_kv());
    entry.set_value_bytes(static_cast<int64_t>(size));
    entry.set_time_ms(time.time_ms);
    entry.set_is_recent(time.is_recent);
    return true;
  };
  absl::StatusOr<bool> wants_more = true;
  RETURN_IF_ERROR(
      kv::WalkKeyHistory(versions, request.key(), bounds, [&](const kv::Version& version) {
        wants_more = add(version);
        return wants_more.value_or(false);
      }));
  return wants_more.status();
}

// Returns the highest revision that excludes the writes to `range` that the shard of `view` made
// after it had reached `reached`.
kv::Revision RevisionBoundOf(const kv::ReadView& view, const shardpb::Range* range,
                             kv::Revision reached) {
  const absl::string_view self = NameOfLocalShard(view);
  const kv::Revision final_revision = PreviousOwnerRevision(range);
  if (etcd::ShardFor(range) == self) {
    // Stop at the frozen revision, because the next owner may reuse the revisions after the freeze.
    if (range != nullptr && range->phase() == shardpb::Range::FROZEN)
      return std::min(reached, view.shard_state()->frozen_revision());
    return std::max(reached, final_revision);
  }
  if (reached < final_revision && range->other() == self) return reached;
  return std::numeric_limits<kv::Revision>::max();
}

// Returns the highest revision, up to the requested one, that excludes the writes to the prefix
// that the shard of `view` made after it had reached `reached`. The result may be 0 or compacted.
absl::StatusOr<kv::Revision> FindRevisionBound(const kv::ReadView& view,
                                               const shardpb::RevisionAtRequest& part,
                                               kv::Revision reached, kv::ReadLimits limits) {
  const std::string& prefix = part.query().prefix();
  const auto segments = etcd::SplitAtRanges(ShardMapOf(view), prefix, etcd::PrefixEnd(prefix));
  const auto bound_after = [&](kv::Revision revision) {
    kv::Revision bound = part.max_revision();
    for (const etcd::ShardSegment& segment : segments)
      bound = std::min(bound, RevisionBoundOf(view, segment.range, revision));
    return bound;
  };
  const kv::Revision known = bound_after(reached);
  const kv::Revision last = std::min(part.max_revision(), view.revision());
  if (known <= 0 || known < view.compact_revision() || known >= last) return known;
  // A shard that was down has passed the revisions of the others later, but without writing.
  const auto change = kv::FindFirstChange(view, prefix, known, last, limits);
  if (!change) return ToStatus(change.error());
  return bound_after(*change != 0 ? *change - 1 : last);
}

absl::Status TimeTooOldError(int64_t time_ms, absl::Span<const kv::TimeMark> marks,
                             kv::Revision compact_revision) {
  const auto oldest =
      std::ranges::lower_bound(marks, compact_revision, {}, &kv::TimeMark::revision);
  std::string message = absl::StrCat(
      "synod: ", FormatUtcMillis(time_ms),
      oldest == marks.begin() ? " is before the first recorded time" : " has been compacted");
  if (oldest != marks.end())
    absl::StrAppend(&message, "; the oldest available time is ", FormatUtcMillis(oldest->time_ms));
  return absl::OutOfRangeError(message);
}

// Reads one page of a key's versions from the shard that owned the key at the requested revision.
class HistoryQuery {
 public:
  HistoryQuery(Call* call, const storepb::HistoryRequest* request, StoreReads* reads)
      : call_(*call), request_(*request), query_(call, reads, [this] { Start(); }) {}

  void Start() {
    call_.Authorize({.access = kv::RequiredAccessFor(kv::RangeRequest{.key = request_.key()})},
                    [this] {
                      if (request_.key().empty()) return call_.Fail(ToStatus(kv::Error::kEmptyKey));
                      ReadPage(request_.revision());
                    });
  }

 private:
  void ReadPage(kv::Revision revision) {
    const auto view = call_.backend().View();
    const std::string shard(
        etcd::ShardFor(etcd::FindRange(ShardMapOf(*view), request_.key()), revision));
    shardpb::Request request;
    *request.mutable_history() = request_;
    request.mutable_history()->set_revision(revision);
    query_.ReadFromShards(shard, std::move(request), [this, shard](shardpb::Response response) {
      response_ = std::move(*response.mutable_history());
      if (response_.versions().empty()) {
        // The key has not changed since its range moved.
        if (response_.next_revision() > 0) return ReadPage(response_.next_revision());
      } else if (shard != etcd::kRootShard &&
                 oldest().kv().mod_revision() < response_.compact_revision()) {
        return DateOldestVersion();
      }
      RespondToQuery(call_, response_, call_.backend().View()->revision());
    });
  }

  // The version may be older than its shard, but the root has followed the revisions of all shards.
  void DateOldestVersion() {
    shardpb::Request request;
    request.set_time_of_revision(oldest().kv().mod_revision());
    query_.ReadFromShards(etcd::kRootShard, std::move(request),
                          [this](const shardpb::Response& response) {
                            oldest().set_time_ms(response.time_ms());
                            if (response.time_ms() != 0) oldest().clear_is_recent();
                            RespondToQuery(call_, response_, call_.backend().View()->revision());
                          });
  }

  storepb::HistoryResponse::Version& oldest() { return *response_.mutable_versions()->rbegin(); }

  Call& call_;
  const storepb::HistoryRequest& request_;
  StoreQuery query_;
  storepb::HistoryResponse response_;
};

void History(Call& call, const storepb::HistoryRequest& request, StoreReads* reads) {
  call.Own<HistoryQuery>(&call, &request, reads).Start();
}

// Converts a time to a revision. The first round finds the highest revision that any shard had
// reached by then. Later rounds lower it until it excludes every later write to the prefix.
class RevisionAtQuery {
 public:
  RevisionAtQuery(Call* call, const storepb::RevisionAtRequest* request, StoreReads* reads)
      : call_(*call), request_(*request), query_(call, reads, [this] { Start(); }) {}

  void Start() {
    call_.Authorize({.access = ReadAccessTo(request_.prefix())}, [this] { FindHighestRevision(); });
  }

 private:
  void FindHighestRevision() {
    now_ms_ = absl::ToUnixMillis(call_.environment().ClusterTime());
    if (request_.time_ms() > now_ms_ + kMaxClientClockLeadMs) {
      return call_.Fail(absl::InvalidArgumentError(
          absl::StrCat("synod: ", FormatUtcMillis(request_.time_ms()),
                       " is in the future; the cluster's time is ", FormatUtcMillis(now_ms_))));
    }
    query_.ReadFromShards(RequestsFor(/*max_revision=*/0),
                          [this](const StoreQuery::Responses& responses) {
                            kv::Revision highest = 1;
                            for (const auto& [shard, response] : responses)
                              highest = std::max(highest, response.revision_at().revision());
                            FindRevisionUpTo(highest);
                          });
  }

  StoreQuery::Requests RequestsFor(kv::Revision max_revision) {
    const auto view = call_.backend().View();
    const shardpb::ShardMap& map = ShardMapOf(*view);
    shardpb::Request request;
    shardpb::RevisionAtRequest& part = *request.mutable_revision_at();
    *part.mutable_query() = request_;
    part.set_map_version(map.version());
    part.set_now_ms(now_ms_);
    part.set_max_revision(max_revision);
    StoreQuery::Requests requests;
    for (const etcd::ShardSegment& segment :
         etcd::SplitAtRanges(map, request_.prefix(), etcd::PrefixEnd(request_.prefix()))) {
      for (const kv::Revision revision : {kv::Revision{0}, PreviousOwnerRevision(segment.range)})
        requests.try_emplace(std::string(etcd::ShardFor(segment.range, revision)), request);
    }
    return requests;
  }

  // If the shards disagree, another round finds the writes that the lowest revision omits.
  void FindRevisionUpTo(kv::Revision max_revision) {
    query_.ReadFromShards(
        RequestsFor(max_revision), [this](const StoreQuery::Responses& responses) {
          response_ = responses.begin()->second.revision_at();
          bool is_unanimous = true;
          for (const auto& [shard, response] : responses) {
            const storepb::RevisionAtResponse& bound = response.revision_at();
            is_unanimous &= bound.revision() == response_.revision();
            response_.set_revision(std::min(response_.revision(), bound.revision()));
            response_.set_time_ms(std::min(response_.time_ms(), bound.time_ms()));
            response_.set_uncertain_revision(
                std::max(response_.uncertain_revision(), bound.uncertain_revision()));
            if (bound.is_provisional()) response_.set_is_provisional(true);
          }
          if (!is_unanimous) return FindRevisionUpTo(response_.revision());
          RespondToQuery(call_, response_, call_.backend().View()->revision());
        });
  }

  Call& call_;
  const storepb::RevisionAtRequest& request_;
  StoreQuery query_;
  storepb::RevisionAtResponse response_;
  int64_t now_ms_ = 0;
};

void RevisionAt(Call& call, const storepb::RevisionAtRequest& request, StoreReads* reads) {
  call.Own<RevisionAtQuery>(&call, &request, reads).Start();
}

}  // namespace

ShardResult ReadShardHistory(const shardpb::Request& request, const kv::ReadView& view,
                             kv::ReadLimits limits) {
  const storepb::HistoryRequest& query = request.history();
  const shardpb::Range* range = etcd::FindRange(ShardMapOf(view), query.key());
  if (etcd::ShardFor(range, query.revision()) != NameOfLocalShard(view) ||
      (range != nullptr && range->phase() == shardpb::Range::DISCARDING)) {
    return StaleMapError();
  }
  kv::RevisionBounds bounds{view.revision(), view.compact_revision()};
  if (query.revision() > 0) bounds.revision = std::min(bounds.revision, query.revision());
  shardpb::Response response;
  storepb::HistoryResponse& page = *response.mutable_history();
  page.set_compact_revision(std::max<kv::Revision>(view.compact_revision(), 0));
  if (etcd::ShardFor(range) == NameOfLocalShard(view)) {
    if (PreviousOwnerRevision(range) >= bounds.compact_revision)
      page.set_next_revision(PreviousOwnerRevision(range));
    bounds.compact_revision =
        std::max(bounds.compact_revision, kv::FinalRevisionOf(ShardMapOf(view), range));
  }
  if (query.revision() > 0 && query.revision() < bounds.compact_revision)
    return ToStatus(kv::Error::kCompacted);
  bounds.compact_revision = std::min(bounds.compact_revision, bounds.revision);
  const kv::Error error = view.ReadVersions(limits, [&](const kv::Versions& versions) {
    return FillHistoryPage(versions, query, bounds, page);
  });
  if (error != kv::Error::kNone) return ToStatus(error);
  return response;
}

ShardResult ReadShardRevisionAt(const shardpb::Request& request, const kv::ReadView& view,
                                kv::ReadLimits limits) {
  const shardpb::RevisionAtRequest& part = request.revision_at();
  if (ShardMapOf(view).version() != part.map_version()) return StaleMapError();
  std::vector<kv::TimeMark> marks;
  const kv::Error error = view.ReadVersions(limits, [&](const kv::Versions& versions) {
    auto result = kv::ListTimeMarks(versions);
    if (result.ok()) marks.swap(*result);
    return result.status();
  });
  if (error != kv::Error::kNone) return ToStatus(error);

  const int64_t time_ms = std::min(part.query().time_ms(), part.now_ms());
  const kv::Revision reached = kv::RevisionReachedBy(marks, time_ms, part.now_ms());
  shardpb::Response response;
  storepb::RevisionAtResponse& result = *response.mutable_revision_at();
  if (part.max_revision() == 0) {
    result.set_revision(reached);
    return response;
  }
  ASSIGN_OR_RETURN(const kv::Revision revision, FindRevisionBound(view, part, reached, limits));
  if (revision <= 0 || revision < view.compact_revision())
    return TimeTooOldError(time_ms, marks, view.compact_revision());
  result.set_revision(revision);

  const kv::Revision possible =
      std::min(view.revision(), kv::RevisionPossibleBy(marks, time_ms, part.now_ms()));
  const auto omitted = kv::FindFirstChange(view, part.query().prefix(), revision, possible, limits);
  if (!omitted) return ToStatus(omitted.error());
  result.set_time_ms(
      *omitted == 0 ? time_ms : std::min(time_ms, kv::LastTimeAtRevision(marks, *omitted - 1)));
  if (result.time_ms() < time_ms) {
    result.set_uncertain_revision(possible);
    result.set_is_provisional(marks.empty() || marks.back().revision < *omitted);
  }
  return response;
}

ShardResult ReadTimeOfRevision(const shardpb::Request& request, const kv::ReadView& view,
                               kv::ReadLimits limits) {
  shardpb::Response response;
  const kv::Error error = view.ReadVersions(limits, [&](const kv::Versions& versions) {
    const auto time = kv::FindRevisionTime(versions, request.time_of_revision());
    if (time.ok()) response.set_time_ms(time->time_ms);
    return time.status();
  });
  if (error != kv::Error::kNone) return ToStatus(error);
  return response;
}

void RegisterHistoryCalls(const CallRegistry& calls, StoreReads* reads) {
  calls.Add(Method::kHistory, History, {}, reads);
  calls.Add(Method::kRevisionAt, RevisionAt, {}, reads);
}

}  // namespace synod::api
