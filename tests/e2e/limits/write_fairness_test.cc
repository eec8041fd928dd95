// Tests that one client's expensive writes or large leases cannot significantly delay Put requests
// from other clients. Each latency limit is relative to a baseline measured in the same run, so the
// tests also pass on slow machines.
#include <gmock/gmock.h>

#include <algorithm>
#include <atomic>
#include <functional>
#include <iostream>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/str_format.h"
#include "absl/time/clock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/speed_target.h"

namespace synod::e2e {
namespace {

namespace pb = etcdserverpb;

constexpr int kKeysPerLease = 50'000;

absl::Duration MeasureDuration(const std::function<void()>& work) {
  const absl::Time start = absl::Now();
  work();
  return absl::Now() - start;
}

absl::Duration MeasureMedianDuration(const std::function<void()>& work) {
  std::vector<absl::Duration> times(15);
  for (absl::Duration& time : times) time = MeasureDuration(work);
  std::sort(times.begin(), times.end());
  return times[times.size() / 2];
}

void Put(Client& client, const std::string& key, int64_t lease = 0) {
  pb::PutRequest put;
  put.set_key(key);
  put.set_lease(lease);
  const grpc::Status status = client.Call(&pb::KV::Stub::Put, put, {kTimeout});
  EXPECT_TRUE(status.ok()) << status.error_message();
}

// Grants leases with the IDs 1 to `lease_count` and attaches kKeysPerLease keys under "k/" to each.
// The keys of different leases are interleaved.
void CreateLeasesWithKeys(Client& client, int lease_count) {
  for (int id = 1; id <= lease_count; ++id) ASSERT_TRUE(client.LeaseGrant(id, 3600, kTimeout).ok());
  for (int key = 0; key < lease_count * kKeysPerLease;) {
    pb::TxnRequest txn;
    for (; txn.success_size() < 125; ++key) {
      pb::PutRequest& put = *txn.add_success()->mutable_request_put();
      put.set_key(absl::StrFormat("k/%08d", key));
      put.set_lease(1 + key % lease_count);
    }
    ASSERT_TRUE(client.Call(&pb::KV::Stub::Txn, txn, {kTimeout}).ok());
  }
}

// Adds the user "u" with read and write permission on "k/".
void AddUser(Client& root) {
  using Auth = pb::Auth::Stub;
  pb::AuthUserAddRequest user;
  user.set_name("u");
  user.set_password("secret");
  ASSERT_TRUE(root.Call(&Auth::UserAdd, user, {kTimeout}).ok());
  pb::AuthRoleAddRequest role;
  role.set_name("r");
  ASSERT_TRUE(root.Call(&Auth::RoleAdd, role, {kTimeout}).ok());
  pb::AuthRoleGrantPermissionRequest permission;
  permission.set_name("r");
  permission.mutable_perm()->set_permtype(authpb::Permission::READWRITE);
  permission.mutable_perm()->set_key("k/");
  permission.mutable_perm()->set_range_end("k0");
  ASSERT_TRUE(root.Call(&Auth::RoleGrantPermission, permission, {kTimeout}).ok());
  pb::AuthUserGrantRoleRequest grant;
  grant.set_user("u");
  grant.set_role("r");
  ASSERT_TRUE(root.Call(&Auth::UserGrantRole, grant, {kTimeout}).ok());
}

TEST(WriteFairnessTest, PutAndKeepAliveCostIsIndependentOfLeaseSize) {
  Cluster cluster({.nodes = 1, .security = kTlsAndAuth});
  Client root(cluster.endpoint(1));
  ASSERT_NO_FATAL_FAILURE(AddUser(root));
  ASSERT_NO_FATAL_FAILURE(CreateLeasesWithKeys(root, 1));
  Endpoint endpoint = cluster.endpoint(1);
  endpoint.credentials.user = "u";
  endpoint.credentials.password = "secret";
  Client user(endpoint);
  ASSERT_TRUE(user.LeaseGrant(2, 3600, kTimeout).ok());
  const auto measure_put_and_keep_alive = [&](int64_t lease) {
    return MeasureMedianDuration([&] {
      Put(user, "k/mine", lease);
      int64_t ttl = 0;
      EXPECT_TRUE(user.LeaseKeepAlive(lease, kTimeout, &ttl).ok());
    });
  };
  const absl::Duration small_lease_latency = measure_put_and_keep_alive(2);
  const absl::Duration large_lease_latency = measure_put_and_keep_alive(1);
  testing::ReportSpeed("put and renewal of a large lease", large_lease_latency,
                       3 * small_lease_latency + absl::Milliseconds(10));
}

TEST(WriteFairnessTest, RevokingLeasesWithInterleavedKeysBarelyDelaysPuts) {
  constexpr int kLeases = 4;
  Cluster cluster({.nodes = 1});
  Client owner(cluster.endpoint(1));
  Client other_client(cluster.endpoint(1));
  const absl::Duration fill_duration =
      MeasureDuration([&] { CreateLeasesWithKeys(owner, kLeases); });
  std::atomic<int> revoked_count{0};
  std::vector<std::jthread> threads;
  for (int id = 1; id <= kLeases; ++id) {
    threads.emplace_back([&, id] {
      EXPECT_TRUE(owner.LeaseRevoke(id, kTimeout).ok());
      ++revoked_count;
    });
  }
  absl::Duration max_put_latency;
  while (revoked_count < kLeases)
    max_put_latency =
        std::max(max_put_latency, MeasureDuration([&] { Put(other_client, "other"); }));
  testing::ReportSpeed("longest put", max_put_latency, fill_duration / 10);
  pb::RangeResponse remaining;
  ASSERT_TRUE(other_client.List("k/", Read::kLinearizable, kTimeout, &remaining).ok());
  EXPECT_EQ(remaining.count(), 0);
}

TEST(WriteFairnessTest, ExpensiveTransactionsDoNotStarveOtherClients) {
  Cluster cluster({.nodes = 1});
  Client scan_client(cluster.endpoint(1));
  Client other_client(cluster.endpoint(1));
  ASSERT_NO_FATAL_FAILURE(CreateLeasesWithKeys(scan_client, 1));
  pb::TxnRequest scan;
  pb::Compare& compare = *scan.add_compare();
  compare.set_key("k/");
  compare.set_range_end("k0");
  compare.set_target(pb::Compare::VERSION);
  compare.set_version(1);
  scan.add_success()->mutable_request_put()->set_key("scanned");
  const auto run_scan = [&] { return scan_client.Call(&pb::KV::Stub::Txn, scan, {kTimeout}); };
  const absl::Duration scan_duration = MeasureDuration([&] { EXPECT_TRUE(run_scan().ok()); });

  std::atomic<bool> stop{false};
  std::vector<std::jthread> threads;
  for (int i = 0; i < 32; ++i) {
    threads.emplace_back([&] {
      while (!stop) run_scan();  // Ignore errors: a queued scan may time out.
    });
  }
  const absl::Duration median_put_latency =
      MeasureMedianDuration([&] { Put(other_client, "other"); });
  stop = true;
  testing::ReportSpeed("median put", median_put_latency, 4 * scan_duration);
}

TEST(WriteFairnessTest, FloodBeyondComparedKeysLimitFailsNoOtherCall) {
  Cluster cluster({.nodes = 1});
  Client scan_client(cluster.endpoint(1));
  Client other_client(cluster.endpoint(1));
  ASSERT_NO_FATAL_FAILURE(CreateLeasesWithKeys(scan_client, 1));
  const auto compare_keys = [&](int keys) {
    pb::TxnRequest txn;
    for (int i = 0; i < keys / kKeysPerLease; ++i) {
      pb::Compare& compare = *txn.add_compare();
      compare.set_key("k/");
      compare.set_range_end(absl::StrCat("k0", i));  // Equal ranges would share one scan.
      compare.set_version(1);
    }
    txn.add_success()->mutable_request_put()->set_key("scanned");
    // Each connection counts as a separate client.
    return Client(cluster.endpoint(1)).Call(&pb::KV::Stub::Txn, txn, {kTimeout}).error_message();
  };
  EXPECT_EQ(compare_keys(500'000), "");
  EXPECT_THAT(compare_keys(6'000'000), ::testing::HasSubstr("--max-compared-keys"));

  ASSERT_TRUE(other_client.LeaseGrant(2, 5, kTimeout).ok());
  std::atomic<int> running_count{32};
  std::vector<std::jthread> threads;
  for (int i = running_count; i > 0; --i) {
    threads.emplace_back([&] {
      compare_keys(6'000'000);  // Most of these calls expire in the queue.
      --running_count;
    });
  }
  for (int round = 0; running_count > 0 && !HasFailure(); ++round) {
    // The work of an auth change is unbounded too, but it must not wait for the scans.
    std::vector<std::jthread> administrators;
    for (int i = 0; i < 8 && round < 10; ++i) {
      administrators.emplace_back([&, name = absl::StrCat("role-", round, "-", i)] {
        pb::AuthRoleAddRequest role;
        role.set_name(name);
        EXPECT_EQ(other_client.Call(&pb::Auth::Stub::RoleAdd, role, {kTimeout}).error_message(),
                  "");
      });
    }
    Put(other_client, "other", /*lease=*/2);
    int64_t ttl = 0;
    EXPECT_TRUE(other_client.LeaseKeepAlive(2, kTimeout, &ttl).ok());
    EXPECT_EQ(ttl, 5);
  }
}

}  // namespace
}  // namespace synod::e2e
