#include "services/sharding/calls/scan_pages.h"

#include <algorithm>
#include <string>

#include "common/base/status_macros.h"
#include "services/api/wire/error_table.h"
#include "services/api/wire/etcd_codec.h"
#include "services/store/kv/read/descending.h"
#include "services/store/kv/read/range.h"
#include "services/store/kv/repair_reads.h"
#include "services/store/kv/shard/import_key.h"
#include "services/store/kv/shard/placement.h"

namespace synod::sharding {
namespace {

using shardpb::ScanRequest;
using shardpb::ScanResponse;

// Bounds the duration of a page, even if the filters reject every key.
constexpr int kMaxKeysPerScanPage = 16 << 10;
constexpr size_t kMaxSkippedKeysPerPage = 256;

kv::KeyRange KeysOfScan(const ScanRequest::Span& span) {
  return {span.lower(), span.upper().empty() ? absl::string_view("\0", 1) : span.upper()};
}

kv::Revision ScanRevision(const kv::ReadView& view, const ScanRequest::Span& span) {
  if (span.revision() > 0) return span.revision();
  return std::min(view.revision(), kv::Locate(*view.shard_state(), KeysOfScan(span)).max_revision);
}

ScanResponse::Rejection CheckScan(const kv::ReadView& view, const ScanRequest::Span& span) {
  if (view.shard_state() == nullptr) return ScanResponse::WRONG_SHARD;
  const kv::Revision revision = ScanRevision(view, span);
  if (revision < view.compact_revision()) return ScanResponse::COMPACTED;
  if (revision > view.revision()) return ScanResponse::BEHIND;
  return kv::Locate(*view.shard_state(), KeysOfScan(span), revision).is_local()
             ? ScanResponse::NONE
             : ScanResponse::WRONG_SHARD;
}

// Sets the remainder of `span` for a page that ends with `key`.
void EndPageAt(absl::string_view key, bool is_descending, const ScanRequest::Span& span,
               ScanResponse& page) {
  const kv::Span remainder = is_descending ? kv::Span{span.lower(), std::string(key)}
                                           : kv::Span{std::string(key) + '\0', span.upper()};
  if (remainder.empty()) return;
  page.mutable_remainder()->set_lower(remainder.lower);
  page.mutable_remainder()->set_upper(remainder.upper);
}

absl::Status ScanPairs(const kv::Versions& versions, const ScanRequest& request,
                       const ScanRequest::Span& span, kv::ReadBound read_bound,
                       ScanResponse& page) {
  const ScanRequest::Options& options = request.options();
  const kv::RangeRequest filters{.min_mod_revision = options.min_mod_revision(),
                                 .max_mod_revision = options.max_mod_revision(),
                                 .min_create_revision = options.min_create_revision(),
                                 .max_create_revision = options.max_create_revision()};
  kv::ValueReader values(versions);
  const auto add = [&](absl::string_view key, kv::Version version) -> absl::Status {
    if (options.keys_only()) kv::DropValue(version);
    const size_t value_bytes = version.value_size();
    if (request.mode() == ScanRequest::PAIRS) {
      RETURN_IF_ERROR(values.Fetch(key, &version));
      api::AppendKeyValue(etcdserverpb::RangeResponse::kKvsFieldNumber, kv::ViewOf(key, version),
                          *page.mutable_pairs());
    }
    version.value = {};
    page.set_pair_count(page.pair_count() + 1);
    page.set_pair_bytes(page.pair_bytes() +
                        api::EncodedKeyValueSize(kv::ViewOf(key, version), value_bytes));
    return absl::OkStatus();
  };
  absl::Status status;
  int visited_keys = 0;
  const auto visit = [&](absl::string_view key, const kv::Version& version) {
    if (kv::PassesFilters(filters, version)) status = add(key, version);
    const bool is_full = page.pair_count() >= request.limit() ||
                         page.pair_bytes() >= request.max_bytes() ||
                         ++visited_keys >= kMaxKeysPerScanPage;
    if (is_full) EndPageAt(key, options.is_descending(), span, page);
    return status.ok() && !is_full;
  };
  const kv::Span keys{span.lower(), span.upper()};
  RETURN_IF_ERROR(options.is_descending()
                      ? kv::WalkLiveKeysDescending(versions, keys, read_bound, visit)
                      : kv::WalkLiveKeysInSpan(versions, keys, {.read_bound = read_bound}, visit));
  return status;
}

kv::Error ScanForBackup(const kv::ReadView& view, const ScanRequest::Span& span, size_t max_bytes,
                        kv::IsCancelled is_expired, ScanResponse& page) {
  kv::SkippedKeys skipped;
  const auto has_skipped_many = [&] { return skipped.keys.size() >= kMaxSkippedKeysPerPage; };
  size_t bytes = 0;
  const auto visit = [&](absl::string_view key, const kv::Version& version) {
    if (has_skipped_many()) return false;
    *page.add_keys() = kv::ToImportKey(key, version);
    bytes += sizeof(shardpb::Import::Key) + key.size() + version.value.size();
    if (bytes >= max_bytes) EndPageAt(key, /*is_descending=*/false, span, page);
    return bytes < max_bytes;
  };
  const kv::Error error = kv::WalkReadableKeys(
      view, {span.lower(), span.upper()}, ScanRevision(view, span), visit,
      [&] { return has_skipped_many() || is_expired(); }, &skipped);
  for (const std::string& key : skipped.keys) page.add_skipped_keys(key);
  for (const kv::Span& range : skipped.ranges) {
    ScanRequest::Span& entry = *page.add_skipped_spans();
    entry.set_lower(range.lower);
    entry.set_upper(range.upper);
  }
  if (!has_skipped_many()) return error;
  EndPageAt(skipped.keys.back(), /*is_descending=*/false, span, page);
  return kv::Error::kNone;
}

kv::Error ScanSpan(const kv::ReadView& view, const ScanRequest& request,
                   const ScanRequest::Span& span, kv::ReadLimits limits, ScanResponse& response) {
  ScanResponse::SpanResult& result = *response.add_spans();
  result.set_revision(ScanRevision(view, span));
  if (request.mode() == ScanRequest::CHECK) return kv::Error::kNone;
  if (request.mode() == ScanRequest::BACKUP)
    return ScanForBackup(view, span, request.max_bytes(), limits.is_cancelled, response);
  const kv::ReadBound bound = kv::ReadBoundAfter(result.revision());
  return view.ReadVersions(limits, [&](const kv::Versions& versions) -> absl::Status {
    if (request.mode() != ScanRequest::COUNT) {
      const bool is_newest = result.revision() == view.revision();
      return ScanPairs(versions, request, span, is_newest ? kv::kNewest : bound, response);
    }
    // Unlike a count at kNewest, this one is cached for the later pages of a list.
    ASSIGN_OR_RETURN(const int64_t count, kv::CountLiveKeys(versions, KeysOfScan(span), bound));
    result.set_key_count(count);
    return absl::OkStatus();
  });
}

ScanResponse RejectScan(ScanResponse::Rejection rejection) {
  ScanResponse response;
  response.set_rejection(rejection);
  return response;
}

}  // namespace

absl::StatusOr<ScanResponse> ExecuteScan(const ScanRequest& request,
                                         const std::shared_ptr<const kv::ReadView>& latest,
                                         ScanViews& pinned, kv::IsCancelled is_expired) {
  ScanResponse response;
  for (const ScanRequest::Span& span : request.spans()) {
    auto view = std::ranges::find(pinned, ScanResponse::NONE, [&](const auto& candidate) {
      return CheckScan(*candidate, span);
    });
    if (view == pinned.end()) {
      const ScanResponse::Rejection rejection = CheckScan(*latest, span);
      if (rejection != ScanResponse::NONE) return RejectScan(rejection);
      view = pinned.insert(view, latest);
    }
    std::string lost_key;
    const kv::ReadLimits limits{.is_cancelled = is_expired, .lost_key = &lost_key};
    switch (is_expired() ? kv::Error::kCancelled
                         : ScanSpan(**view, request, span, limits, response)) {
      case kv::Error::kNone:
        break;
      case kv::Error::kCompacted:
        return RejectScan(ScanResponse::COMPACTED);
      case kv::Error::kCancelled:
        return absl::DeadlineExceededError("synod: the read of a shard timed out");
      default:
        return lost_key.empty() ? absl::UnavailableError(api::UnreadableError("").message())
                                : api::UnreadableError(lost_key);
    }
  }
  return response;
}

}  // namespace synod::sharding
