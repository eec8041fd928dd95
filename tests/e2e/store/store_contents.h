// Reads the contents of a snapshot file and of a cluster in a form that tests can compare. Errors
// fail the test.
#ifndef SYNOD_TESTS_E2E_STORE_STORE_CONTENTS_H_
#define SYNOD_TESTS_E2E_STORE_STORE_CONTENTS_H_

#include <map>
#include <set>
#include <string>

#include "absl/strings/str_cat.h"
#include "gtest/gtest.h"
#include "services/store/etcd_snapshot/backup_file.h"
#include "tests/e2e/support/client.h"
#include "tests/support/await.h"

namespace synod::e2e {

using KeyDescriptions = std::multiset<std::string>;

inline std::string DescribePair(const kv::KeyValueView& pair) {
  return absl::StrCat(pair.key, " created ", pair.create_revision, " modified ", pair.mod_revision,
                      " version ", pair.version, " lease ", pair.lease, ": ", pair.value);
}

struct SnapshotContents {
  KeyDescriptions keys;
  std::map<int64_t, int64_t>
      lease_ttls;  // By ID. 0 for a lease that a key needs but the file lacks.
};

inline SnapshotContents ReadSnapshotContents(const std::string& path) {
  SnapshotContents contents;
  const auto add_key = [&](const kv::KeyValueView& pair) {
    contents.keys.insert(DescribePair(pair));
    if (pair.lease != 0) contents.lease_ttls[pair.lease] = 0;
    return absl::OkStatus();
  };
  const auto add_lease = [&](const kv::Lease& lease) {
    contents.lease_ttls[lease.id] = lease.ttl;
    return absl::OkStatus();
  };
  const auto file =
      etcd_snapshot::OpenBackup(path, etcd_snapshot::HashCheck::kRequired, [](uint64_t) {});
  EXPECT_EQ(file.status(), absl::OkStatus());
  if (!file.ok()) return contents;
  EXPECT_EQ(etcd_snapshot::WalkVersions(*file, add_key), absl::OkStatus());
  EXPECT_EQ(etcd_snapshot::WalkLeases(*file, add_lease), absl::OkStatus());
  return contents;
}

// Reads all keys of all shards. A `revision` of 0 selects the current one.
inline etcdserverpb::RangeResponse ReadWholeStore(Client& client, int64_t revision = 0) {
  etcdserverpb::RangeRequest request;
  request.set_key(std::string(1, '\0'));
  request.set_range_end(request.key());
  request.set_revision(revision);
  etcdserverpb::RangeResponse response;
  grpc::Status status;
  testing::Await(kTimeout, [&] {
    status = client.Call(&etcdserverpb::KV::Stub::Range, request, {kTimeout}, &response);
    return status.error_code() != grpc::StatusCode::UNAVAILABLE;
  });
  EXPECT_EQ(CodeAndMessage(status), "0 ");
  return response;
}

inline KeyDescriptions DescribeKeys(const etcdserverpb::RangeResponse& response) {
  KeyDescriptions keys;
  for (const mvccpb::KeyValue& kv : response.kvs()) {
    keys.insert(DescribePair(
        {kv.key(), kv.value(), kv.create_revision(), kv.mod_revision(), kv.version(), kv.lease()}));
  }
  return keys;
}

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_STORE_STORE_CONTENTS_H_
