#include "services/tools/ctl/client/resolve_time.h"

#include <algorithm>
#include <iostream>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/status_macros.h"
#include "services/tools/archive/layout.h"
#include "services/tools/archive/restore.h"
#include "services/tools/ctl/client/store_call.h"
#include "services/tools/ctl/client/unary_call.h"

namespace synod::ctl {
namespace {

constexpr absl::Duration kMaxNormalTimeUncertainty = absl::Seconds(5);
constexpr absl::Duration kProvisionalTimeRetryDelay = absl::Milliseconds(200);
constexpr int kMaxProvisionalTimeRetries = 15;

}  // namespace

absl::StatusOr<ResolvedTime> ResolveTime(const Session& session, const std::string& prefix,
                                         absl::Time time) {
  store::v1::RevisionAtRequest request;
  request.set_prefix(prefix);
  request.set_time_ms(absl::ToUnixMillis(time));
  const auto channel = session.Connect();
  for (int retries = 0;; ++retries) {
    ASSIGN_OR_RETURN(const store::v1::RevisionAtResponse response,
                     CallStore(session, channel, &store::v1::Store::Stub::RevisionAt, request));
    if (!response.is_provisional() || retries == kMaxProvisionalTimeRetries) {
      return ResolvedTime{response.revision(), absl::FromUnixMillis(response.time_ms()),
                          response.uncertain_revision()};
    }
    absl::SleepFor(kProvisionalTimeRetryDelay);
  }
}

void WarnIfTimeIsUncertain(const ResolvedTime& resolved, absl::Time requested,
                           absl::string_view revision_flag, ResultPrinter& result) {
  if (resolved.uncertain_revision == 0) return;
  const std::string warning = absl::StrCat(
      "the time falls between revisions ", resolved.revision, " and ", resolved.uncertain_revision,
      ". Revision ", resolved.revision, " may lack the writes of the preceding ",
      absl::FormatDuration(absl::Ceil(requested - resolved.time, absl::Milliseconds(100))),
      "; to be exact, use 'synodctl history KEY' and ", revision_flag);
  result.Add({{"uncertain_revision", resolved.uncertain_revision}, {"time_warning", warning}}, "");
  std::cerr << "Warning: " << warning << "\n";
}

absl::Status CheckTimeUncertainty(const ResolvedTime& resolved, absl::Time requested) {
  if (resolved.uncertain_revision == 0 || requested - resolved.time <= kMaxNormalTimeUncertainty)
    return absl::OkStatus();
  return absl::FailedPreconditionError(
      absl::StrCat("the time is too uncertain; choose a revision from ", resolved.revision, " to ",
                   resolved.uncertain_revision, " with --rev"));
}

absl::StatusOr<bool> IsRevisionUnordered(const Session& session, int64_t revision) {
  using store::v1::Store;
  store::v1::ChangesRequest request;
  request.mutable_from()->set_revision(std::max<int64_t>(revision - 1, 1));
  const auto channel = session.Connect();
  while (true) {
    const auto page = Call<Store>(session, channel, &Store::Stub::Changes, request);
    if (absl::IsOutOfRange(page.status()) && request.from().revision() < revision) {
      request.mutable_from()->Clear();  // `revision` itself is the oldest one.
      request.mutable_from()->set_revision(revision);
      continue;
    }
    RETURN_IF_ERROR(page.status());
    for (const int64_t shared : page->shared_revisions()) {
      if (archive::SharedRevision{shared}.Blurs(revision)) return true;
    }
    if (page->to().revision() >= std::min(revision + 1, page->current_revision())) return false;
    *request.mutable_from() = page->to();
  }
}

void WarnOfUnorderedRevision(int64_t revision, absl::string_view advice, ResultPrinter& result) {
  const std::string warning = archive::DescribeUnorderedRevision(revision);
  result.Add({{"warning", warning}}, "");
  std::cerr << "Warning: " << warning << "; " << advice << "\n";
}

}  // namespace synod::ctl
