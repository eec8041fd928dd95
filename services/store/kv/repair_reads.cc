#include "services/store/kv/repair_reads.h"

#include <algorithm>
#include <utility>

#include "common/base/status_macros.h"
#include "services/store/kv/read/range.h"
#include "services/store/kv/read/state_hash.h"

namespace synod::kv {

ReadResult<HashResponse> HashStore(const ReadView& view, Revision revision, ReadLimits limits,
                                   LostValues lost_values, size_t max_threads) {
  if (!view.is_readable()) return std::unexpected(view.open_error());
  if (revision <= 0) revision = view.revision();
  if (revision < view.compact_revision()) return std::unexpected(Error::kCompacted);
  if (revision > view.revision()) return std::unexpected(Error::kFutureRevision);
  HashResponse response;
  const Error error = view.ReadVersions(limits, [&](const Versions& versions) -> absl::Status {
    OmittedValues omitted;
    ASSIGN_OR_RETURN(const uint32_t hash,
                     HashStore(versions, {view.compact_revision(), revision},
                               lost_values == LostValues::kOmit ? &omitted : nullptr, max_threads));
    response = {hash, view.compact_revision(), revision, std::move(omitted),
                MapVersionOf(versions.ownership())};
    return absl::OkStatus();
  });
  if (error != Error::kNone) return std::unexpected(error);
  return response;
}

absl::StatusOr<uint64_t> ScrubValues(const ReadView& view, ScrubCursor& cursor) {
  if (!view.is_readable()) return ToReadStatus(view.open_error());
  return ScrubValues(view.versions(), view.bounds(), cursor);
}

absl::StatusOr<std::string> ReadVersion(const ReadView& view, const VersionId& id, bool repair) {
  return ReadVersion(view.versions(), view.bounds(), id, repair);
}

Error WalkReadableKeys(const ReadView& view, const Span& span, Revision revision,
                       VersionVisitor visit, IsCancelled is_cancelled, SkippedKeys* skipped) {
  Error walk_error = Error::kNone;
  const auto walk = [&](VersionVisitor fetch) {
    walk_error = WalkReadableVersions(view, span, revision, fetch, is_cancelled, skipped);
  };
  const Error error =
      FetchReadableValues(view, walk, ValueForm::kPlain, visit, is_cancelled, skipped);
  return error != Error::kNone ? error : walk_error;
}

Error FetchReadableValues(const ReadView& view, absl::FunctionRef<void(VersionVisitor)> walk,
                          ValueForm form, VersionVisitor visit, IsCancelled is_cancelled,
                          SkippedKeys* skipped) {
  return view.ReadVersions({is_cancelled}, [&](const Versions& versions) {
    ValueReader values(versions, ValueUse::kDecision, form);
    absl::Status fetch_status;
    walk([&](absl::string_view key, Version version) {
      const absl::Status status = values.Fetch(key, &version);
      if (status.ok()) return visit(key, version);
      if (!IsLostValue(status) && !absl::IsDataLoss(status)) {
        fetch_status = status;
        return false;
      }
      view.ToReadError(status);  // Skipped damage must still be reported.
      skipped->keys.emplace_back(key);
      return true;
    });
    std::ranges::sort(skipped->keys);
    return fetch_status;
  });
}

Error WalkReadableVersions(const ReadView& view, const Span& span, Revision revision,
                           VersionVisitor visit, IsCancelled is_cancelled, SkippedKeys* skipped) {
  if (!view.is_readable()) return view.open_error();
  const Error error = CheckRevision({.revision = revision}, view.bounds());
  if (error != Error::kNone) return error;
  const ReadOptions options{revision < view.revision() ? ReadBoundAfter(revision) : kNewest};
  return view.ReadVersions({is_cancelled}, [&](const Versions& versions) -> absl::Status {
    std::string next_key = span.lower;
    const auto visit_version = [&](absl::string_view key, const Version& version) {
      next_key.assign(key.data(), key.size()).push_back('\0');
      return visit(key, version);
    };
    do {
      const absl::Status status =
          WalkLiveKeysInSpan(versions, {next_key, span.upper}, options, visit_version);
      if (!absl::IsDataLoss(status)) return status;
      view.ToReadError(status);
      if (is_cancelled()) return absl::CancelledError("read canceled");
      // An iterator cannot step over damage. The bounds of the buckets are in memory, so the walk
      // can resume at the next bucket.
      std::vector<Span>& ranges = skipped->ranges;
      if (ranges.empty() || ranges.back().upper != next_key) ranges.push_back({next_key, ""});
      next_key = ranges.back().upper = Intersect(span, versions.buckets().SpanAt(next_key)).upper;
    } while (next_key != span.upper);
    return absl::OkStatus();
  });
}

}  // namespace synod::kv
