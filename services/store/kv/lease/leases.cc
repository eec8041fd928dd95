#include "services/store/kv/lease/leases.h"

#include <algorithm>
#include <string>
#include <utility>

#include "common/base/check.h"
#include "common/base/status_macros.h"

namespace synod::kv {
namespace {

// Maximum number of lease index records (see leases.h) to read per seek. The limit allows a long
// read to be canceled between seeks.
constexpr size_t kIndexRecordsPerSeek = 64;

LeaderBallot BallotOf(const CommandHeader& header) {
  return {header.ballot_round, header.ballot_node};
}

absl::StatusOr<LeaseState> ReadLeaseState(const Versions& versions) {
  std::string bytes;
  ASSIGN_OR_RETURN(const bool found, versions.GetMeta(kLeaseStateKey, &bytes));
  LeaseState state;
  if (found && !DecodeLeaseState(bytes, &state)) {
    return CorruptRecordError("lease state", kLeaseStateKey);
  }
  return state;
}

// Like ReadLease(), but returns nullopt if `grant_id` is nonzero and differs from the lease's grant
// ID. Grant IDs distinguish leases that reuse the same lease ID (see leases.h).
absl::StatusOr<std::optional<LeaseRecord>> ReadLeaseIfGrantMatches(const Versions& versions,
                                                                   int64_t id, int64_t grant_id) {
  absl::StatusOr<std::optional<LeaseRecord>> lease = ReadLease(versions, id);
  if (lease.ok() && lease->has_value() && grant_id != 0 && (*lease)->grant_id != grant_id)
    lease->reset();
  return lease;
}

Lease ToLease(const LeaseRecord& record, int64_t time_ms) {
  Lease lease{.id = record.id, .ttl = record.ttl, .grant_id = record.grant_id};
  if (record.deadline_ms != 0) {
    // Round up so that the lease does not expire early. Report at least one second, because a
    // remaining_ttl of zero means that the full TTL remains.
    const int64_t seconds = (record.deadline_ms - time_ms + 999) / 1000;
    lease.remaining_ttl = std::max<int64_t>(1, std::min(seconds, record.ttl));
  }
  return lease;
}

// Like WalkGrantIndex(), but skips the keys that a revocation has already passed.
absl::Status WalkLeaseIndex(const Versions& versions, const LeaseRecord& lease, Span span,
                            KeyAccess min_access,
                            absl::FunctionRef<bool(absl::string_view key)> visit) {
  if (lease.map_version == MapVersionOf(versions.ownership()))
    span.lower = std::max(span.lower, lease.first_key);
  return WalkGrantIndex(versions, {lease.id, lease.grant_id}, std::move(span), min_access, visit);
}

// The keys that one command deletes.
struct RevokedKeys {
  std::vector<std::string> keys;
  std::string next_key;  // the first key that does not fit, or empty
};

absl::StatusOr<RevokedKeys> SelectRevokedKeys(const Versions& versions, const LeaseRecord& lease,
                                              int64_t max_keys, const ClusterVersionRules& rules) {
  RevokedKeys batch;
  size_t key_bytes = 0;
  const auto add = [&](absl::string_view key) {
    if (std::ssize(batch.keys) == max_keys || key_bytes >= rules.max_revoked_key_bytes) {
      batch.next_key = std::string(key);
      return false;
    }
    batch.keys.emplace_back(key);
    key_bytes += key.size();
    return true;
  };
  RETURN_IF_ERROR(WalkLeaseIndex(versions, lease, {}, KeyAccess::kWritable, add));
  return batch;
}

}  // namespace

absl::Status WalkGrantIndex(const Versions& versions, LeaseGrantId grant, Span span,
                            KeyAccess min_access,
                            absl::FunctionRef<bool(absl::string_view key)> visit) {
  const Buckets& buckets = versions.buckets();
  const KeyOwnership* const ownership = versions.ownership();
  const std::string end = span.upper.empty()
                              ? LeaseIndexEnd(grant)
                              : LeaseIndexKey(grant.lease, grant.grant_id, span.upper);
  while (!span.empty()) {
    size_t record_count = 0;
    std::string next_key;  // where the next seek starts; empty if the walk is complete
    absl::Status corruption_status;
    const auto visit_record = [&](absl::string_view index_key, absl::string_view bytes) {
      const absl::string_view key = UserKeyOfLeaseIndexKey(index_key);
      if (ownership != nullptr && ownership->PartAt(key).access < min_access) {
        next_key = ownership->PartAt(key).span.upper;
        return false;
      }
      if (++record_count > kIndexRecordsPerSeek) {
        next_key = std::string(key);
        return false;
      }
      Version version{.position = {}, .lease = grant.lease, .grant_id = grant.grant_id};
      if (!DecodeLeaseIndexValue(bytes, &version.position)) {
        corruption_status = CorruptRecordError("lease index record", index_key);
        return false;
      }
      return FindDeletionPosition(buckets.DeletionsAt(key), version) != Position() || visit(key);
    };
    const std::string begin = LeaseIndexKey(grant.lease, grant.grant_id, span.lower);
    RETURN_IF_ERROR(versions.WalkMeta(begin, end, visit_record));
    span.lower = std::move(next_key);
    if (span.lower.empty() || !buckets.SkipDeadBuckets(span)) return corruption_status;
  }
  return absl::OkStatus();
}

absl::StatusOr<bool> IsEndedGrant(const Versions& versions, LeaseGrantId grant) {
  ASSIGN_OR_RETURN(const LeaseState state, ReadLeaseState(versions));
  ASSIGN_OR_RETURN(const std::optional<LeaseRecord> lease,
                   ReadLeaseIfGrantMatches(versions, grant.lease, grant.grant_id));
  return grant.grant_id <= state.last_grant_id && !lease.has_value();
}

absl::Status DeleteGrantKeys(Mutation& mutation, LeaseGrantId grant,
                             const ClusterVersionRules& rules) {
  const LeaseRecord lease{.id = grant.lease, .grant_id = grant.grant_id};
  ASSIGN_OR_RETURN(const RevokedKeys batch,
                   SelectRevokedKeys(mutation.versions(), lease, rules.max_revoked_keys, rules));
  return mutation.DeleteLeaseKeys(grant, batch.keys, batch.next_key);
}

absl::StatusOr<std::optional<Lease>> FindLease(const Versions& versions, int64_t id) {
  ASSIGN_OR_RETURN(const std::optional<LeaseRecord> record, ReadLease(versions, id));
  if (!record.has_value()) return std::nullopt;
  ASSIGN_OR_RETURN(const LeaseState state, ReadLeaseState(versions));
  return ToLease(*record, state.time_ms);
}

absl::StatusOr<std::vector<Lease>> ListLeases(const Versions& versions, int64_t after_id,
                                              size_t limit) {
  ASSIGN_OR_RETURN(const LeaseState state, ReadLeaseState(versions));
  std::vector<Lease> leases;
  absl::Status corruption_status;
  const auto add_lease = [&](absl::string_view key, absl::string_view bytes) {
    LeaseRecord record;
    if (!DecodeLease(key, bytes, &record)) {
      corruption_status = CorruptRecordError("lease", key);
      return false;
    }
    leases.push_back(ToLease(record, state.time_ms));
    return leases.size() < limit;
  };
  RETURN_IF_ERROR(versions.WalkMeta(LeaseKey(after_id) + '\0', LeaseKeysEnd(), add_lease));
  if (!corruption_status.ok()) return corruption_status;
  return leases;
}

absl::Status WalkLeaseKeys(const Versions& versions, int64_t id,
                           absl::FunctionRef<bool(absl::string_view key)> visit) {
  const absl::StatusOr<std::optional<LeaseRecord>> lease = ReadLease(versions, id);
  if (!lease.ok() || !lease->has_value()) return lease.status();
  return WalkLeaseIndex(versions, **lease, {}, KeyAccess::kOwned, visit);
}

absl::StatusOr<bool> ContainsAllLeaseKeys(const KeySet& allowed_keys, const Versions& versions,
                                          int64_t id, int64_t grant_id) {
  ASSIGN_OR_RETURN(std::optional<LeaseRecord> lease,
                   ReadLeaseIfGrantMatches(versions, id, grant_id));
  // With shards, a grant can have keys where its lease is not stored.
  if (!lease.has_value() && grant_id != 0 && versions.ownership() != nullptr)
    lease = LeaseRecord{.id = id, .grant_id = grant_id};
  if (!lease.has_value()) return true;
  // Look for the lease's keys only in the gaps between the allowed ranges. Scanning the allowed
  // ranges could be slow, because they may contain the records of many deleted keys.
  for (auto gap = allowed_keys.NextGap(""); gap.has_value();
       gap = allowed_keys.NextGap(gap->upper)) {
    bool found = false;
    RETURN_IF_ERROR(
        WalkLeaseIndex(versions, *lease, *gap, KeyAccess::kOwned, [&](absl::string_view) {
          found = true;
          return false;
        }));
    if (found || gap->upper.empty()) return !found;
  }
  return true;
}

absl::StatusOr<LeaseGrantResponse> GrantLease(WriteSet& writes, const LeaseGrantRequest& request,
                                              const std::string& owner) {
  ASSIGN_OR_RETURN(LeaseState state, ReadLeaseState(writes));
  const LeaseRecord lease{
      .id = request.id, .grant_id = ++state.last_grant_id, .ttl = request.ttl, .owner = owner};
  writes.PutMeta(kLeaseStateKey, EncodeLeaseState(state));
  writes.PutMeta(LeaseKey(lease.id), EncodeLease(lease));
  return LeaseGrantResponse{.id = lease.id, .ttl = lease.ttl, .grant_id = lease.grant_id};
}

absl::StatusOr<std::optional<LeaseRevokeResponse>> RevokeLease(WriteSet& writes, Mutation& mutation,
                                                               const LeaseRevokeRequest& request,
                                                               const ClusterVersionRules& rules) {
  ASSIGN_OR_RETURN(std::optional<LeaseRecord> found,
                   ReadLeaseIfGrantMatches(writes, request.id, request.grant_id));
  if (!found.has_value()) {
    if (request.grant_id == 0) return std::nullopt;
    return LeaseRevokeResponse{.id = request.id, .grant_id = request.grant_id};
  }
  LeaseRecord& lease = *found;
  const int64_t max_keys =
      request.allow_large ? rules.max_revoked_keys : rules.max_small_lease_keys;

  ASSIGN_OR_RETURN(RevokedKeys batch, SelectRevokedKeys(writes, lease, max_keys, rules));
  LeaseRevokeResponse response{
      .id = lease.id, .more = !batch.next_key.empty(), .grant_id = lease.grant_id};
  if (response.more && !request.allow_large) return response;

  RETURN_IF_ERROR(mutation.DeleteLeaseKeys({lease.id, lease.grant_id}, batch.keys, batch.next_key));
  response.keys = std::ssize(batch.keys);
  SYNOD_CHECK(response.keys <= max_keys) << "lease=" << lease.id;
  if (response.more) {
    lease.first_key = std::move(batch.next_key);
    lease.map_version = MapVersionOf(writes.ownership());
    writes.PutMeta(LeaseKey(lease.id), EncodeLease(lease));
  } else {
    writes.EraseMeta(LeaseKey(lease.id));
  }
  return response;
}

absl::StatusOr<bool> IsFromLeaseLeader(const Versions& versions, const CommandHeader& header) {
  if (header.ballot_round == 0) return true;
  ASSIGN_OR_RETURN(const LeaseState state, ReadLeaseState(versions));
  return BallotOf(header) == state.ballot;
}

absl::StatusOr<bool> IsFromDeposedLeader(const Versions& versions, const CommandHeader& header) {
  ASSIGN_OR_RETURN(const LeaseState state, ReadLeaseState(versions));
  return BallotOf(header) < state.ballot;
}

absl::StatusOr<std::optional<LeaseCheckpointResponse>> CheckpointLeases(
    WriteSet& writes, const CommandHeader& header, const LeaseCheckpointRequest& request) {
  ASSIGN_OR_RETURN(LeaseState state, ReadLeaseState(writes));
  if (BallotOf(header) < state.ballot) return std::nullopt;
  state.ballot = BallotOf(header);
  state.time_ms = std::max(state.time_ms, request.time_ms);
  writes.PutMeta(kLeaseStateKey, EncodeLeaseState(state));
  for (const LeaseCheckpointRequest::Deadline& deadline : request.leases) {
    ASSIGN_OR_RETURN(std::optional<LeaseRecord> lease,
                     ReadLeaseIfGrantMatches(writes, deadline.id, deadline.grant_id));
    if (!lease.has_value()) continue;
    lease->deadline_ms = deadline.time_ms;
    writes.PutMeta(LeaseKey(deadline.id), EncodeLease(*lease));
  }
  return LeaseCheckpointResponse{state.time_ms};
}

}  // namespace synod::kv
