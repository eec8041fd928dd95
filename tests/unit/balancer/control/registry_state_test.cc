// Tests which backends a registry lists after an outage of its store, and which of them a pool
// uses.
#include "balancer/control/core/registry_state.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <string>
#include <vector>

#include "balancer/control/core/backend_selection.h"

namespace synod::balancer {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using ::testing::Key;

// A store with one key per lease, whose value is the address.
class RegistryStateTest : public ::testing::Test {
 protected:
  struct Lease {
    std::string address;  // Empty if the key has been deleted.
    absl::Duration ttl;
    bool is_renewed = false;
    MonotonicTime expiry = {};
  };

  void Register(int64_t id, Lease lease) {
    lease.expiry = now_ + lease.ttl;
    leases_[id] = lease;
    Run(absl::Milliseconds(100));
  }

  // The new leader gives each lease its whole TTL.
  void RecoverFromOutage() {
    state_.OnOutage(now_);
    ++term_;
    now_ += absl::Minutes(1);
    for (auto& [id, lease] : leases_) lease.expiry = now_ + lease.ttl;
    List();
  }

  // The store, or only the connection to it, stands still.
  void Stall(absl::Duration duration) {
    state_.OnOutage(now_);
    now_ += duration;
  }

  void Run(absl::Duration duration) {
    for (const MonotonicTime end = now_ + duration; now_ < end; now_ += absl::Milliseconds(100)) {
      for (auto& [id, lease] : leases_) {
        if (lease.is_renewed && lease.expiry - now_ < lease.ttl * 2 / 3)
          lease.expiry = now_ + lease.ttl;
      }
      std::erase_if(leases_, [this](const auto& entry) { return entry.second.expiry <= now_; });
      List();
      for (auto query = state_.NextLeaseQuery(); query && query->first <= now_;
           query = state_.NextLeaseQuery()) {
        std::optional<RegistryState::Ttl> ttl;
        if (const auto found = leases_.find(query->second); found != leases_.end())
          ttl = {absl::Floor(found->second.expiry - now_, absl::Seconds(1)), found->second.ttl};
        state_.OnLeaseQueried(query->second, ttl, now_);
      }
    }
  }

  DiscoveredBackends List() {
    std::vector<RegistryState::Key> keys;
    for (const auto& [id, lease] : leases_) {
      if (!lease.address.empty()) keys.push_back({lease.address, lease.address, id, id});
    }
    return state_.Update(keys, term_, now_, [](const auto&, const auto&) { ADD_FAILURE(); })
        .backends;
  }

  MonotonicTime now_;
  uint64_t term_ = 1;
  std::map<int64_t, Lease> leases_;
  RegistryState state_{/*uses_tls=*/false};
};

TEST_F(RegistryStateTest, KeepsAllBackendsThatExpireAfterOutageUntilOneRegisters) {
  Register(1, {"a:1", absl::Seconds(2)});
  Register(2, {"b:1", absl::Seconds(60)});
  RecoverFromOutage();
  Run(absl::Minutes(2));
  EXPECT_EQ(List(),
            (DiscoveredBackends{{"a:1", {.has_expired = true}}, {"b:1", {.has_expired = true}}}));

  Register(3, {"b:1", absl::Seconds(60)});
  EXPECT_EQ(List(), (DiscoveredBackends{{"b:1", {}}}));
}

TEST_F(RegistryStateTest, KeepsOnlyBackendsWhoseLeasesStallOfLeaderHasOutlasted) {
  Register(1, {"expired:1", absl::Seconds(5)});
  Register(2, {"revoked:1", absl::Seconds(60)});
  Register(3, {"deleted:1", absl::Seconds(5), /*is_renewed=*/true});
  Stall(absl::Seconds(8));
  leases_.erase(2);
  leases_[3].address.clear();
  Run(absl::Seconds(1));
  EXPECT_THAT(List(), ElementsAre(Key("expired:1")));
}

TEST_F(RegistryStateTest, DropsBackendThatExpiresWithoutOutage) {
  Register(1, {"a:1", absl::Seconds(5)});
  Run(absl::Seconds(6));
  EXPECT_THAT(List(), IsEmpty());
}

TEST_F(RegistryStateTest, DropsBackendThatDeregistersDuringOrAfterOutage) {
  Register(1, {"a:1", absl::Seconds(10)});
  Register(2, {"b:1", absl::Seconds(10)});
  leases_.erase(1);
  RecoverFromOutage();
  Run(absl::Seconds(8));
  leases_.erase(2);
  EXPECT_THAT(List(), IsEmpty());
}

TEST_F(RegistryStateTest, DropsBackendThatExpiresAfterItWasRenewedAgain) {
  Register(1, {"a:1", absl::Seconds(2), /*is_renewed=*/true});
  RecoverFromOutage();
  Run(absl::Seconds(5));
  EXPECT_EQ(state_.NextLeaseQuery(), std::nullopt);
  leases_[1].is_renewed = false;
  Run(absl::Seconds(3));
  EXPECT_THAT(List(), IsEmpty());
}

TEST_F(RegistryStateTest, DropsExpiredBackendIfPoolHasRenewedOne) {
  Register(1, {"a:1", absl::Seconds(2)});
  Register(2, {"b:1", absl::Seconds(30), /*is_renewed=*/true});
  RecoverFromOutage();
  Run(absl::Seconds(30));
  EXPECT_THAT(List(), ElementsAre(Key("b:1")));
}

TEST(BackendSelectionTest, ExpiredBackendStaysOnlyUntilItFailsItsChecks) {
  BackendQuota quota(10);
  BackendQuota::Share share(&quota);
  DiscoveredBackends listed;
  ObservedBackends observed;
  for (const char* address : {"down:1", "dropped:1", "sick:1", "up:1"}) {
    listed[address].has_expired = true;
    observed[address].connected = true;
  }
  observed["down:1"].connected = false;
  observed["sick:1"].health = Health::kNotServing;
  EXPECT_THAT(SelectBackends(listed, {"down:1", "sick:1", "up:1"}, observed, share).backends,
              ElementsAre(Key("up:1")));
}

TEST(BackendSelectionTest, BackendsBeyondLimitNeverDisplaceThoseInUse) {
  BackendQuota quota(4);
  BackendQuota::Share own(&quota);
  BackendQuota::Share other(&quota);
  const DiscoveredBackends listed = {{"a:1", {}}, {"b:1", {}}, {"y:1", {}}, {"z:1", {}}};
  own.Set(2);
  other.Set(4);
  BackendSelection selection = SelectBackends(listed, {"y:1", "z:1"}, {}, own);
  EXPECT_THAT(selection.backends, ElementsAre(Key("y:1"), Key("z:1")));
  EXPECT_EQ(selection.excess_count, 2);

  other.Set(1);
  selection = SelectBackends(listed, {"y:1", "z:1"}, {}, own);
  EXPECT_THAT(selection.backends, ElementsAre(Key("a:1"), Key("y:1"), Key("z:1")));
  EXPECT_EQ(selection.excess_count, 1);
}

Ownership OwnershipOf(RegistryState& state, const std::vector<RegistryState::Key>& keys) {
  return state.Update(keys, /*term=*/1, MonotonicTime(), [](const auto&, const auto&) {})
      .ownership.value();
}

TEST(ElectionStateTest, OldestKeyWinsEvenIfItsValueIsInvalid) {
  RegistryState state(/*uses_tls=*/false, RegistryMode::kElection);
  const RegistryState::Key standby{"e/a", "a:1", /*mod_revision=*/5, 0, /*create_revision=*/5};
  const Ownership elected = OwnershipOf(state, {standby, {"e/b", "b:1", 9, 0, 4}});
  EXPECT_THAT(elected.owners, ElementsAre("b:1"));
  EXPECT_EQ(elected.election_key, "e/b");
  EXPECT_EQ(elected.election_revision, 4);

  EXPECT_THAT(OwnershipOf(state, {standby, {"e/b", "{", 10, 0, 4}}).owners, IsEmpty());
  EXPECT_THAT(OwnershipOf(state, {standby}).owners, ElementsAre("a:1"));
  EXPECT_THAT(OwnershipOf(state, {}).owners, IsEmpty());
}

}  // namespace
}  // namespace synod::balancer
