#include "services/cluster/maintenance/initial_check.h"

#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/await_result.h"

namespace synod::cluster {
namespace {

// How long the check waits for the member to connect to its peers and catch up.
constexpr absl::Duration kInitialCatchUpTimeout = absl::Seconds(3);

// The revision of a store that has never been written to.
constexpr kv::Revision kEmptyStoreRevision = 1;

// Hashes the local store at its latest revision.
absl::StatusOr<kv::HashResponse> HashLatestRevision(Backend& backend,
                                                    const std::function<bool()>& is_cancelled) {
  const auto view = backend.View();
  const kv::ReadResult<kv::HashResponse> result = view->Hash(view->revision(), is_cancelled);
  if (result.error == kv::Error::kNone) return result.response;
  if (result.error == kv::Error::kCancelled) return absl::CancelledError("shutdown requested");
  return absl::DataLossError("the initial corruption check cannot read the local store");
}

}  // namespace

absl::Status RunInitialCheck(Backend& backend, PeerClient& peers, Logger& logger,
                             const std::function<bool()>& is_cancelled) {
  if (backend.View()->revision() <= kEmptyStoreRevision) return absl::OkStatus();
  // Catch up first, because the peers may have compacted the revision at which this member stopped.
  // If the read fails, the peers may still be able to hash that revision.
  AwaitResult<group::Failure>(
      [&](auto done) { backend.AwaitReadable(backend.Now() + kInitialCatchUpTimeout, done); });
  const NodeStatus status = backend.Status();
  std::vector<NodeId> other_voters;
  bool is_voter = false;
  for (const Member& member : status.members) {
    if (member.non_voting) continue;
    if (member.id == status.self) {
      is_voter = true;
    } else {
      other_voters.push_back(member.id);
    }
  }
  if (other_voters.empty()) return absl::OkStatus();
  const size_t voter_count = other_voters.size() + (is_voter ? 1 : 0);

  const absl::StatusOr<kv::HashResponse> local = HashLatestRevision(backend, is_cancelled);
  if (!local.ok()) return local.status();
  size_t agreeing = is_voter ? 1 : 0;
  std::vector<NodeId> disagreeing;
  for (const NodeId peer : other_voters) {
    const auto hash = AwaitResult<absl::StatusOr<kv::HashResponse>>([&](auto done) {
      peers.FetchHash({peer, local->revision, is_cancelled}, done);
    });
    if (is_cancelled()) return absl::CancelledError("shutdown requested");
    if (!hash.ok() || hash->compact_revision != local->compact_revision) {
      logger.Warn("initial corruption check: skipping member")
          .With("member", peer)
          .With("reason", hash.ok() ? "different compaction revision" : hash.status().message());
    } else if (hash->hash != local->hash) {
      logger.Error("initial corruption check: hash mismatch").With("member", peer);
      disagreeing.push_back(peer);
    } else if (2 * ++agreeing > voter_count) {
      logger.Info("initial corruption check passed").With("revision", local->revision);
      return absl::OkStatus();
    }
  }
  if (disagreeing.empty()) {
    logger.Warn("initial corruption check is incomplete; too few voters provided a hash");
    return absl::OkStatus();
  }
  return absl::DataLossError(absl::StrCat(
      "the initial corruption check found that this member's data differs from that of member ",
      logger.member_names().NameOf(disagreeing.front()), " at revision ", local->revision,
      "; replace this member (synodctl member remove and member add), or start it without "
      "InitialCorruptCheck to inspect it"));
}

}  // namespace synod::cluster
