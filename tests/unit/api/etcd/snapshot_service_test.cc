// Tests for the Snapshot RPC: message format, slow clients and disconnected clients. The contents
// of the snapshot file (called a backup in Synod) are tested in tests/unit/store/etcd_snapshot.
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "etcd/maintenance.grpc.pb.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/api/support/served_kv.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

constexpr size_t kHashBytes = 32;

class SnapshotServiceTest : public ::testing::Test {
 protected:
  struct Download {
    Context context{absl::Hours(1)};  // Must not expire when a test advances the clock.
    std::unique_ptr<grpc::ClientReader<pb::SnapshotResponse>> reader;
  };

  static ClientServerOptions Options(const std::string& dir) {
    ClientServerOptions options;
    options.backups.dir = dir;
    return options;
  }

  std::unique_ptr<Download> StartDownload() {
    auto download = std::make_unique<Download>();
    download->reader = maintenance_->Snapshot(&download->context, {});
    return download;
  }

  // Writes so much data that a snapshot does not fit in the buffers between the node and a stalled
  // client.
  void FillStore() {
    for (int i = 0; i < 200; ++i) {
      harness_.node.Apply(
          kv::PutRequest{.key = absl::StrCat("k", i), .value = std::string(100'000, 'v')});
    }
  }

  const testing::TempDir dir_;
  NodeWithServer harness_{Options(dir_.path())};
  std::unique_ptr<pb::Maintenance::Stub> maintenance_ = pb::Maintenance::NewStub(harness_.channel);
};

TEST_F(SnapshotServiceTest, SendsFileFollowedByHash) {
  const kv::Revision revision = harness_.node.Apply(kv::PutRequest{.key = "a", .value = "1"});
  const auto download = StartDownload();
  std::vector<pb::SnapshotResponse> responses;
  for (pb::SnapshotResponse response; download->reader->Read(&response);)
    responses.push_back(response);
  EXPECT_EQ(Text(download->reader->Finish()), "OK");
  ASSERT_GE(responses.size(), 2u);
  uint64_t remaining_bytes = 0;
  EXPECT_EQ(responses.back().blob().size(), kHashBytes);
  responses.pop_back();
  for (auto response = responses.rbegin(); response != responses.rend(); ++response) {
    EXPECT_EQ(response->remaining_bytes(), remaining_bytes);
    EXPECT_EQ(response->version(), "3.6.0");
    EXPECT_EQ(response->header().revision(), revision);
    remaining_bytes += response->blob().size();
  }
  EXPECT_EQ(remaining_bytes % 4096, 0u);
}

TEST_F(SnapshotServiceTest, IncludesAcknowledgedWrites) {
  harness_.node.ApplyOnNextSync(kv::PutRequest{.key = "a", .value = "1"});  // The member lags.
  const auto download = StartDownload();
  pb::SnapshotResponse response;
  ASSERT_TRUE(download->reader->Read(&response));
  EXPECT_EQ(response.header().revision(), 2);
}

TEST_F(SnapshotServiceTest, FailsUnlessLinearizableReadSucceeds) {
  for (const auto& [failure, code] :
       {std::pair(group::Failure::kNoLeader, grpc::StatusCode::FAILED_PRECONDITION),
        std::pair(group::Failure::kTimeoutNotApplied, grpc::StatusCode::UNAVAILABLE)}) {
    harness_.node.FailWith(failure);
    const auto download = StartDownload();
    pb::SnapshotResponse response;
    EXPECT_FALSE(download->reader->Read(&response));
    EXPECT_EQ(download->reader->Finish().error_code(), code);
  }
}

TEST_F(SnapshotServiceTest, SendsLocalDataWithoutQuorumOnRequest) {
  harness_.node.FailWith(group::Failure::kNoLeader);
  const auto download = std::make_unique<Download>();
  download->context.AddMetadata("synod-allow-stale", "true");
  download->reader = maintenance_->Snapshot(&download->context, {});
  pb::SnapshotResponse response;
  EXPECT_TRUE(download->reader->Read(&response));
}

TEST_F(SnapshotServiceTest, RejectsEtcdctlWithoutQuorum) {
  harness_.node.FailWith(group::Failure::kNoLeader);
  const auto download = std::make_unique<Download>();
  download->context.AddMetadata("client-api-version", "3.7");
  download->reader = maintenance_->Snapshot(&download->context, {});
  pb::SnapshotResponse response;
  ASSERT_FALSE(download->reader->Read(&response));
  EXPECT_EQ(download->reader->Finish().error_code(), grpc::StatusCode::FAILED_PRECONDITION);
}

// Each connection is limited to two concurrent backups. Stalled downloads count toward this limit
// until they are canceled. A stalled download does not occupy a thread, so reads still succeed.
TEST_F(SnapshotServiceTest, ExcessBackupStartsWhenAnotherEnds) {
  FillStore();
  pb::SnapshotResponse response;
  std::vector<std::unique_ptr<Download>> stalled_downloads;
  for (int i = 0; i < 2; ++i) {
    stalled_downloads.push_back(StartDownload());
    ASSERT_TRUE(stalled_downloads.back()->reader->Read(&response));
  }
  const auto waiting_download = StartDownload();

  const auto kv = pb::KV::NewStub(harness_.channel);
  Context context;
  pb::RangeRequest request;
  request.set_key("k");
  request.set_range_end("l");
  request.set_keys_only(true);
  pb::RangeResponse range;
  EXPECT_EQ(Text(kv->Range(&context, request, &range)), "OK");
  EXPECT_EQ(range.count(), 200);

  stalled_downloads[0]->context.TryCancel();
  EXPECT_TRUE(waiting_download->reader->Read(&response));
}

TEST_F(SnapshotServiceTest, ToleratesReaderThatPauses) {
  FillStore();
  const auto download = StartDownload();
  pb::SnapshotResponse response;
  ASSERT_TRUE(download->reader->Read(&response));
  const auto kv = pb::KV::NewStub(harness_.channel);
  pb::RangeRequest request;
  request.set_key("missing");
  for (int i = 0; i < 70; ++i) {
    harness_.node.Advance(absl::Seconds(1));
    Context context;  // The read makes the server notice the new time.
    pb::RangeResponse range;
    ASSERT_EQ(Text(kv->Range(&context, request, &range)), "OK");
  }
  while (download->reader->Read(&response)) continue;
  EXPECT_EQ(Text(download->reader->Finish()), "OK");
}

TEST_F(SnapshotServiceTest, EndsOnShutdown) {
  FillStore();
  const auto download = StartDownload();
  pb::SnapshotResponse response;
  ASSERT_TRUE(download->reader->Read(&response));
  harness_.server->Shutdown(absl::ZeroDuration());
  while (download->reader->Read(&response)) continue;
  EXPECT_FALSE(download->reader->Finish().ok());
}

}  // namespace
}  // namespace synod::api
