#include "services/kv/leases.h"

#include "services/kv/allowance.h"

namespace synod::kv {
namespace {

// Of the index, read at once while it changes.
constexpr size_t kPageKeys = 1024;

LeaderBallot BallotOf(const CommandHeader& header) {
  return {header.ballot_round, header.ballot_node};
}

// Of the leader that has the leases.
absl::StatusOr<LeaderBallot> PresentBallot(const Versions& versions) {
  std::string bytes;
  const absl::StatusOr<bool> found = versions.GetMeta(kLeaseBallotKey, &bytes);
  if (!found.ok()) return found.status();
  LeaderBallot ballot;
  if (*found && !DecodeBallot(bytes, &ballot)) return DamagedRecord("ballot", kLeaseBallotKey);
  return ballot;
}

// The next records of the index from `from` on, as user's keys.
absl::StatusOr<std::vector<std::string>> ReadPage(const Versions& versions, int64_t lease,
                                                  const std::string& from) {
  std::vector<std::string> page;
  const absl::Status status = versions.WalkMeta(AttachedKey(lease, from), AttachedKeysEnd(lease),
                                                [&](absl::string_view key, absl::string_view) {
                                                  page.emplace_back(KeyOfAttached(key));
                                                  return page.size() < kPageKeys;
                                                });
  if (!status.ok()) return status;
  return page;
}

// Visits the records of the index, live or not, until `visit` returns false.
absl::Status WalkIndex(const Versions& versions, int64_t lease,
                       absl::FunctionRef<absl::StatusOr<bool>(const std::string& key)> visit) {
  std::string from;
  for (;;) {
    const absl::StatusOr<std::vector<std::string>> page = ReadPage(versions, lease, from);
    if (!page.ok()) return page.status();
    for (const std::string& key : *page) {
      const absl::StatusOr<bool> more = visit(key);
      if (!more.ok() || !*more) return more.status();
    }
    if (page->size() < kPageKeys) return absl::OkStatus();
    from = page->back() + '\0';
  }
}

// Of a key in the index: only a large delete takes it and leaves its record there.
absl::StatusOr<bool> IsLive(const Versions& versions, const std::string& key) {
  if (versions.buckets().DeletionsAt(key) == nullptr) return true;
  bool live = false;
  const absl::Status status =
      WalkLive(versions, {key, {}}, {}, [&](absl::string_view, const Version&) {
        live = true;
        return false;
      });
  if (!status.ok()) return status;
  return live;
}

// Many keys with no other between them, as under a prefix of their own, are a range: that goes by
// whole buckets.
absl::StatusOr<int64_t> DeleteAll(Mutation& mutation, const std::vector<std::string>& keys,
                                  size_t most_bytes) {
  if (keys.size() < kPageKeys) return mutation.DeleteKeys(keys, most_bytes);
  const DeleteRangeRequest range{.key = keys.front(), .range_end = keys.back() + '\0'};
  Allowance no_answer(0);
  const auto live =
      CountLive(mutation.versions(), {range.key, range.range_end}, kNewest, no_answer);
  if (!live.ok()) return live.status();
  if (*live != std::ssize(keys)) return mutation.DeleteKeys(keys, most_bytes);
  if (absl::Status status = mutation.DeleteRange(range, no_answer).status(); !status.ok())
    return status;
  return *live;
}

}  // namespace

absl::StatusOr<std::optional<Lease>> FindLease(const Versions& versions, int64_t id) {
  const std::string key = LeaseKey(id);
  std::string bytes;
  const absl::StatusOr<bool> found = versions.GetMeta(key, &bytes);
  if (!found.ok()) return found.status();
  if (!*found) return std::nullopt;
  Lease lease;
  if (!DecodeLease(key, bytes, &lease)) return DamagedRecord("lease", key);
  return lease;
}

absl::StatusOr<std::vector<Lease>> ListLeases(const Versions& versions, int64_t after,
                                              size_t most) {
  std::vector<Lease> leases;
  absl::Status damage;
  const absl::Status status = versions.WalkMeta(
      LeaseKey(after) + '\0', LeaseKeysEnd(), [&](absl::string_view key, absl::string_view bytes) {
        if (!DecodeLease(key, bytes, &leases.emplace_back())) damage = DamagedRecord("lease", key);
        return damage.ok() && leases.size() < most;
      });
  if (!status.ok()) return status;
  if (!damage.ok()) return damage;
  return leases;
}

absl::Status WalkLeaseKeys(const Versions& versions, int64_t id,
                           absl::FunctionRef<bool(absl::string_view key)> visit) {
  return WalkIndex(versions, id, [&](const std::string& key) -> absl::StatusOr<bool> {
    const absl::StatusOr<bool> live = IsLive(versions, key);
    if (!live.ok()) return live;
    return !*live || visit(key);
  });
}

absl::StatusOr<bool> HoldsForKeys(const Versions& versions, int64_t id,
                                  absl::FunctionRef<bool(absl::string_view key)> is_such) {
  bool holds = true;
  const absl::Status status =
      WalkIndex(versions, id, [&](const std::string& key) -> absl::StatusOr<bool> {
        if (is_such(key)) return true;
        const absl::StatusOr<bool> live = IsLive(versions, key);
        if (!live.ok()) return live;
        holds = !*live;
        return holds;
      });
  if (!status.ok()) return status;
  return holds;
}

absl::StatusOr<LeaseRevokeResponse> EndLease(WriteSet& writes, Mutation& mutation, int64_t id,
                                             LeasePiece most) {
  std::vector<std::string> keys;
  size_t bytes = 0;
  bool more = false;
  const absl::Status status = WalkLeaseKeys(writes, id, [&](absl::string_view key) {
    more = std::ssize(keys) == most.keys || bytes >= most.bytes / 2;  // each key is written twice
    if (!more) keys.emplace_back(key);
    bytes += key.size();
    return !more;
  });
  if (!status.ok()) return status;
  // A large delete would leave records in the index, for the next piece to walk over.
  const absl::StatusOr<int64_t> deleted =
      more ? mutation.DeleteKeys(keys, most.bytes) : DeleteAll(mutation, keys, most.bytes);
  if (!deleted.ok()) return deleted.status();
  const LeaseRevokeResponse response{id, *deleted, more || *deleted < std::ssize(keys)};
  if (response.more) return response;
  writes.EraseMeta(LeaseKey(id));
  // What is left of the index is of keys that a large delete took.
  const absl::Status erased = WalkIndex(writes, id, [&](const std::string& key) {
    writes.EraseMeta(AttachedKey(id, key));
    return true;
  });
  if (!erased.ok()) return erased;
  return response;
}

absl::StatusOr<bool> HasLeases(const Versions& versions, const CommandHeader& header) {
  if (header.ballot_round == 0) return true;
  const absl::StatusOr<LeaderBallot> present = PresentBallot(versions);
  if (!present.ok()) return present.status();
  return BallotOf(header) == *present;
}

absl::StatusOr<bool> NoteRemaining(WriteSet& writes, const CommandHeader& header,
                                   const LeaseCheckpointRequest& request) {
  const absl::StatusOr<LeaderBallot> present = PresentBallot(writes);
  if (!present.ok()) return present.status();
  const LeaderBallot ballot = BallotOf(header);
  if (ballot < *present) return false;
  if (ballot != *present) writes.PutMeta(kLeaseBallotKey, EncodeBallot(ballot));
  for (const LeaseCheckpointRequest::Remaining& one : request.leases) {
    absl::StatusOr<std::optional<Lease>> lease = FindLease(writes, one.id);
    if (!lease.ok()) return lease.status();
    if (!lease->has_value()) continue;
    (*lease)->remaining = one.seconds;
    writes.PutMeta(LeaseKey(one.id), EncodeLease(**lease));
  }
  return true;
}

}  // namespace synod::kv
