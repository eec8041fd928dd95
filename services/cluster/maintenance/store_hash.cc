#include "services/cluster/maintenance/store_hash.h"

#include "absl/strings/str_cat.h"
#include "common/base/await_result.h"

namespace synod::cluster {
namespace {

// Timeout for the linearizable read that precedes hashing. The read should be fast, because the
// hash request comes from a leader that has recently reached a quorum.
constexpr absl::Duration kHashReadTimeout = absl::Seconds(10);

}  // namespace

absl::StatusOr<kv::HashResponse> HashStore(Backend& backend, kv::Revision revision,
                                           kv::IsCancelled is_cancelled) {
  const auto read_failure = AwaitResult<group::Failure>(
      [&](auto done) { backend.AwaitReadable(backend.Now() + kHashReadTimeout, done); });
  if (read_failure != group::Failure::kNone) {
    return absl::UnavailableError("linearizable read failed on this member");
  }
  const kv::ReadResult<kv::HashResponse> result = backend.View()->Hash(revision, is_cancelled);
  switch (result.error) {
    case kv::Error::kNone:
      return result.response;
    case kv::Error::kCompacted:
    case kv::Error::kFutureRevision:
      return absl::OutOfRangeError(
          absl::StrCat("revision ", revision, " is compacted or not yet applied on this member"));
    case kv::Error::kCancelled:
      return absl::CancelledError("hash request canceled");
    default:
      return absl::DataLossError("failed to read the local store");
  }
}

}  // namespace synod::cluster
