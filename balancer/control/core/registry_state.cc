#include "balancer/control/core/registry_state.h"

#include <algorithm>
#include <ranges>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"

namespace synod::balancer {
namespace {

constexpr absl::Duration kMinLeaseQueryInterval = absl::Milliseconds(500);
// Rounding moves the estimated expiry by up to a second. If it moves further, the lease was
// renewed.
constexpr absl::Duration kMinRenewal = absl::Milliseconds(1500);
// A key that outlives its estimated expiry by this much must have been renewed in the meantime.
constexpr absl::Duration kMaxExpiryDelay = absl::Seconds(10);
// A shorter outage may only be a pause of the balancer itself.
constexpr absl::Duration kMinStallTime = absl::Seconds(1);
constexpr absl::Duration kMaxOutageDetectionTime = absl::Seconds(5);
// What OwnershipTime() assumes until a TTL is known, which is the shortest that a store grants by
// default, and for a key without a lease.
constexpr absl::Duration kUnknownTtl = absl::Seconds(2);
constexpr absl::Duration kTtlWithoutLease = absl::Seconds(10);
constexpr size_t kMaxReportedKeyBytes = 200;

}  // namespace

Discovery RegistryState::Update(
    const std::vector<Key>& keys, uint64_t term, MonotonicTime now,
    absl::FunctionRef<void(const Key&, const absl::Status&)> on_invalid) {
  if (has_owners()) outage_time_.reset();
  if (outage_time_ && term == term_) PresumeExpiriesAfterStall(now);
  const bool had_outage = std::exchange(outage_time_, std::nullopt).has_value();
  term_ = term;
  update_time_ = now;

  auto previous = std::exchange(records_, {});
  for (const Key& key : keys) {
    const auto found = previous.find(key.name);
    Record& record = found == previous.end()
                         ? records_[std::string(key.name)]
                         : records_.insert(records_.end(), previous.extract(found))->second;
    record.mod_revision = key.mod_revision;
    record.lease = key.lease;
    record.create_revision = key.create_revision;
    if (record.value == key.value) continue;
    record.value = std::string(key.value);
    record.registration = ParseRegistration(
        key.value, has_owners() ? DiscoveredBackends() : record.registration.backends, uses_tls_);
    if (!record.registration.error.ok()) on_invalid(key, record.registration.error);
  }

  for (const auto& [name, deleted] : previous) OnDeleted(deleted, now);
  SyncLeases(had_outage, now);
  return ListBackends();
}

void RegistryState::PresumeExpiriesAfterStall(MonotonicTime now) {
  if (now - *outage_time_ < kMinStallTime) return;
  const absl::Duration stall =
      now - std::max(update_time_, *outage_time_ - kMaxOutageDetectionTime);
  for (auto& [id, lease] : leases_) {
    // Clients renew after a third of the TTL.
    if (lease.granted_ttl && stall >= *lease.granted_ttl * 2 / 3) lease.expiry = now;
  }
}

void RegistryState::OnDeleted(const Record& record, MonotonicTime now) {
  const auto found = leases_.find(record.lease);
  if (found == leases_.end()) return;
  Lease& lease = found->second;
  if (!lease.expiry || now < *lease.expiry || now > *lease.expiry + kMaxExpiryDelay) return;

  for (const auto& [address, attributes] : record.registration.backends) {
    BackendAttributes& kept = expired_[address] = attributes;
    kept.has_expired = true;
    kept.create_revision = record.create_revision;
    if (!lease.first_expiry) lease.presumed_expired.push_back(address);
  }
}

void RegistryState::SyncLeases(bool had_outage, MonotonicTime now) {
  if (had_outage) {
    queries_.clear();
    for (auto& [id, lease] : leases_) {
      // A new leader extends all leases, so estimates from before this update are void.
      if (lease.expiry != now) lease.expiry.reset();
      lease.first_expiry.reset();
      lease.is_in_doubt = true;
      queries_.emplace(MonotonicTime::InfinitePast(), id);
    }
  }

  // A new lease is queried once, in order to learn its TTL.
  std::set<int64_t> in_use;
  for (const auto& [name, record] : records_) {
    if (record.lease == 0) continue;
    in_use.insert(record.lease);
    if (leases_.try_emplace(record.lease).second) queries_.emplace(now, record.lease);
  }
  std::erase_if(leases_, [&](const auto& entry) {
    return !in_use.contains(entry.first) && entry.second.presumed_expired.empty();
  });
  std::erase_if(queries_, [&](const auto& query) { return !leases_.contains(query.second); });
}

Discovery RegistryState::ListBackends() {
  Discovery discovery;
  std::map<absl::string_view, int64_t> revisions;  // Keyed by address.
  for (const auto& [name, record] : records_) {
    const Registration& registration = record.registration;
    if (!registration.error.ok() && ++discovery.invalid_count == 1) {
      discovery.invalid_example =
          absl::StrCat(name.substr(0, kMaxReportedKeyBytes), ": ", registration.error.message());
    }
    const bool is_in_doubt = record.lease != 0 && leases_.at(record.lease).is_in_doubt;
    for (const auto& [address, attributes] : registration.backends) {
      // This backend keeps the pool from becoming empty.
      if (!attributes.is_draining && !is_in_doubt) expired_.clear();
      expired_.erase(address);

      // A restarted backend may have a second key, until the lease of the first one expires.
      int64_t& revision = revisions[address];
      if (record.mod_revision < revision) continue;
      revision = record.mod_revision;
      (discovery.backends[address] = attributes).create_revision = record.create_revision;
    }
  }
  discovery.backends.insert(expired_.begin(), expired_.end());
  if (has_owners()) discovery.ownership = FindOwnership();
  return discovery;
}

// As in etcd's Election service, the oldest key wins.
const std::pair<const std::string, RegistryState::Record>* RegistryState::FindWinner() const {
  if (records_.empty()) return nullptr;
  return &*std::ranges::min_element(records_, {},
                                    [](const auto& entry) { return entry.second.create_revision; });
}

// If the winner's value is invalid, no other candidate may take its place.
Ownership RegistryState::FindOwnership() const {
  Ownership ownership{.is_elected = mode_ == RegistryMode::kElection};
  const auto* const winner = ownership.is_elected ? FindWinner() : nullptr;
  if (winner == nullptr || winner->second.registration.backends.empty()) return ownership;

  ownership.owners = {winner->second.registration.backends.begin()->first};
  ownership.election_key = winner->first;
  ownership.election_revision = winner->second.create_revision;
  return ownership;
}

absl::Duration RegistryState::OwnershipTime() const {
  const auto ttl_of = [this](const auto& entry) {
    const int64_t lease = entry.second.lease;
    return lease == 0 ? kTtlWithoutLease : leases_.at(lease).granted_ttl.value_or(kUnknownTtl);
  };
  if (records_.empty()) return kTtlWithoutLease;
  if (mode_ == RegistryMode::kElection) return ttl_of(*FindWinner());
  return std::ranges::min(records_ | std::views::transform(ttl_of));
}

std::optional<std::pair<MonotonicTime, int64_t>> RegistryState::NextLeaseQuery() const {
  if (queries_.empty()) return std::nullopt;
  return *queries_.begin();
}

bool RegistryState::OnLeaseQueried(int64_t id, std::optional<Ttl> ttl, MonotonicTime time) {
  SYNOD_CHECK(!queries_.empty() && queries_.begin()->second == id) << "lease=" << id;
  queries_.erase(queries_.begin());
  Lease& lease = leases_.at(id);
  const std::vector<std::string> presumed_expired = std::exchange(lease.presumed_expired, {});
  if (!ttl) return false;
  lease.granted_ttl = ttl->granted;
  if (!lease.is_in_doubt) return has_owners();

  // If the lease has outlived its key, the key was deleted on purpose.
  for (const std::string& address : presumed_expired) expired_.erase(address);
  const MonotonicTime expiry = time + ttl->remaining;
  if (!lease.first_expiry) lease.first_expiry = expiry;
  if (expiry - *lease.first_expiry >= kMinRenewal) {
    lease = {.granted_ttl = ttl->granted};
    return !expired_.empty();
  }
  lease.expiry = std::max(expiry, lease.expiry.value_or(expiry));
  // Clients renew after a third of the TTL, so a live lease needs few queries.
  queries_.emplace(time + std::max(kMinLeaseQueryInterval, ttl->remaining / 4), id);
  return !presumed_expired.empty();
}

}  // namespace synod::balancer
