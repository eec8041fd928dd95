#include "services/replication/cluster/membership/voter_verifier.h"

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"

namespace synod::cluster {
namespace {

// Long enough for one round to serve all removals of a `member prune`.
constexpr absl::Duration kResultLifetime = absl::Seconds(30);
constexpr absl::Duration kMaxPollInterval = absl::Seconds(30);

// A joining node retries forever. The pause between rounds is a multiple of their duration.
constexpr int kBackoffFactor = 4;
constexpr absl::Duration kMinBackoff = absl::Seconds(2);

std::string DescribeLastCopy(const kv::OmittedValues& lost) {
  constexpr size_t kMaxShownKeyBytes = 256;
  return absl::StrCat(
      "the member to remove may have the last copy of a value of key \"",
      absl::CHexEscape(lost.first_key.substr(0, kMaxShownKeyBytes)),
      "\" (lost values: ", lost.count,
      "); start that member, or overwrite the key and compact, or use synodctl member remove");
}

}  // namespace

struct VoterVerifier::Round {
  std::vector<NodeId> remaining;
  size_t voter_count;
  kv::Revision revision;
  MonotonicTime started_at;
  std::set<NodeId> other_members;  // Connected, and not hashed yet.
  kv::OmittedValues lost = {};     // What the hashes in `voters_by_hash` omit.
  std::set<NodeId> members_without_copy = {};
  std::optional<kv::Revision> compact_revision = {};
  std::optional<int64_t> map_version = {};
  std::map<uint32_t, std::set<NodeId>> voters_by_hash = {};
  bool has_unknown_copy = false;  // A voter that may be intact has provided no hash.
};

MemberRejection VoterVerifier::Poll(Query query,
                                    absl::FunctionRef<bool(const std::set<NodeId>&)> is_sufficient,
                                    std::string& detail) {
  const MonotonicTime now = deps_.clock->Monotonic();
  {
    absl::MutexLock lock(&mutex_);
    polled_at_ = now;
    if (is_running_) return MemberRejection::kVerifying;
    const bool has_voters = is_sufficient(verified_);
    const bool may_lose_copy =
        lost_.count > 0 && query.removed && !members_without_copy_.contains(query.removed);
    if (has_voters && !may_lose_copy) {
      if (now < valid_until_) return MemberRejection::kNone;
    } else if (now < retry_at_) {
      if (has_voters) detail = DescribeLastCopy(lost_);
      return MemberRejection::kNotVerified;
    }
    is_running_ = true;
  }
  FetchNextHash(
      std::make_shared<Round>(Round{std::move(query.voters), query.voter_count,
                                    deps_.applied_revision(), now, std::move(query.connected)}));
  return MemberRejection::kVerifying;
}

void VoterVerifier::FetchNextHash(const std::shared_ptr<Round>& round) {
  if (IsAbandoned()) return Finish(*round, {});
  if (round->remaining.empty()) return FetchNextOmissions(round, CompareHashes(*round));
  const NodeId voter = round->remaining.back();
  round->remaining.pop_back();
  round->other_members.erase(voter);
  const auto on_hash = [this, round, voter](absl::StatusOr<kv::HashResponse> hash) {
    if (hash.ok() &&
        round->compact_revision.value_or(hash->compact_revision) != hash->compact_revision) {
      hash = absl::OutOfRangeError("the store was compacted during the verification");
    }
    if (hash.ok() && round->map_version.value_or(hash->map_version) != hash->map_version)
      hash = absl::OutOfRangeError("the shard map changed during the verification");
    if (hash.ok()) {
      round->compact_revision = hash->compact_revision;
      round->map_version = hash->map_version;
      if (hash->omitted.count > 0) {
        deps_.logger->Warn("a voter has lost values")
            .With("member", voter)
            .With("key", hash->omitted.first_key);
      }
      // Hashes that omit different values cannot be compared, so only the most complete ones are
      // kept.
      if (round->voters_by_hash.empty() || hash->omitted < round->lost) {
        round->lost = hash->omitted;
        round->voters_by_hash.clear();
        round->members_without_copy.clear();
      }
      if (hash->omitted == round->lost) {
        round->voters_by_hash[hash->hash].insert(voter);
        round->members_without_copy.insert(voter);
      }
      return FetchNextHash(round);
    }
    const absl::Status& error = hash.status();
    deps_.logger->Warn("cannot verify a voter")
        .With("member", voter)
        .With("reason", error.message());
    if (absl::IsOutOfRange(error)) {
      round->started_at = deps_.clock->Monotonic();  // Retry before the next compaction.
      return Finish(*round, {});
    }
    round->has_unknown_copy |= !absl::IsDataLoss(error);
    FetchNextHash(round);
  };
  deps_.fetch_hash({voter, round->revision, [this] { return IsAbandoned(); }}, on_hash);
}

void VoterVerifier::FetchNextOmissions(const std::shared_ptr<Round>& round,
                                       const std::set<NodeId>& verified) {
  if (round->lost.count == 0 || round->other_members.empty() || IsAbandoned())
    return Finish(*round, verified);
  const NodeId member = *round->other_members.begin();
  round->other_members.erase(member);
  const auto on_hash = [this, round, verified, member](absl::StatusOr<kv::HashResponse> hash) {
    if (hash.ok() && hash->omitted == round->lost) round->members_without_copy.insert(member);
    FetchNextOmissions(round, verified);
  };
  deps_.fetch_hash({member, round->revision, [this] { return IsAbandoned(); }}, on_hash);
}

std::set<NodeId> VoterVerifier::CompareHashes(const Round& round) const {
  std::set<NodeId> verified;
  for (const auto& [hash, voters] : round.voters_by_hash) {
    // A minority suffices if every other voter that was asked is known to be damaged.
    if ((round.voters_by_hash.size() == 1 && !round.has_unknown_copy) ||
        2 * voters.size() > round.voter_count) {
      verified = voters;
      continue;
    }
    for (const NodeId voter : voters) {
      deps_.logger->Warn("cannot verify a voter")
          .With("member", voter)
          .With("reason", "no majority has the same hash");
    }
  }
  return verified;
}

void VoterVerifier::Finish(const Round& round, std::set<NodeId> verified) {
  const MonotonicTime now = deps_.clock->Monotonic();
  absl::MutexLock lock(&mutex_);
  is_running_ = false;
  verified_ = std::move(verified);
  lost_ = round.lost;
  members_without_copy_ = round.members_without_copy;
  valid_until_ = now + kResultLifetime;
  retry_at_ = now + std::max(kMinBackoff, kBackoffFactor * (now - round.started_at));
}

bool VoterVerifier::IsAbandoned() const {
  if (!deps_.status_cache->leadership().is_leader) return true;
  absl::MutexLock lock(&mutex_);
  return deps_.clock->Monotonic() - polled_at_ > kMaxPollInterval;
}

}  // namespace synod::cluster
