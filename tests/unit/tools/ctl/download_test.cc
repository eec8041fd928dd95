// Tests the synodctl commands that receive a large result as a stream of chunks.
#include <gmock/gmock.h>
#include <grpcpp/grpcpp.h>
#include <gtest/gtest.h>

#include <atomic>
#include <chrono>
#include <filesystem>
#include <memory>
#include <string>

#include "absl/strings/str_cat.h"
#include "absl/synchronization/notification.h"
#include "common/base/sha256.h"
#include "etcd/kv.grpc.pb.h"
#include "etcd/maintenance.grpc.pb.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/tools/ctl/run_synodctl.h"

namespace synod::ctl {
namespace {

namespace pb = etcdserverpb;
using ::testing::HasSubstr;
using ::testing::StartsWith;

class FakeChunkServer final : public pb::KV::Service, public pb::Maintenance::Service {
 public:
  FakeChunkServer() {
    grpc::ServerBuilder builder;
    builder.AddListeningPort("127.0.0.1:0", grpc::InsecureServerCredentials(), &port_);
    builder.RegisterService(static_cast<pb::KV::Service*>(this));
    builder.RegisterService(static_cast<pb::Maintenance::Service*>(this));
    server_ = builder.BuildAndStart();
  }
  ~FakeChunkServer() override { stopping_.Notify(); }

  std::string address() const { return absl::StrCat("127.0.0.1:", port_); }

  void InterruptNextSnapshot() { must_interrupt_ = true; }

 private:
  // Sends two chunks. If the key is "stall", the stream then hangs. Rejects any RPC that has a
  // deadline.
  grpc::Status RangeStream(grpc::ServerContext* context, const pb::RangeRequest* request,
                           grpc::ServerWriter<pb::RangeStreamResponse>* writer) override {
    if (context->deadline() != std::chrono::system_clock::time_point::max()) {
      return {grpc::StatusCode::INVALID_ARGUMENT, "the stream has a deadline"};
    }
    for (const char* value : {"1", "2"}) {
      pb::RangeStreamResponse chunk;
      chunk.mutable_range_response()->add_kvs()->set_value(value);
      writer->Write(chunk);
    }
    if (request->key() == "stall") stopping_.WaitForNotification();
    return grpc::Status::OK;
  }
  grpc::Status Snapshot(grpc::ServerContext*, const pb::SnapshotRequest*,
                        grpc::ServerWriter<pb::SnapshotResponse>* writer) override {
    pb::SnapshotResponse chunk;
    chunk.set_blob("contents");
    writer->Write(chunk);
    if (must_interrupt_.exchange(false)) return {grpc::StatusCode::UNAVAILABLE, "member lost"};
    Sha256 hash;
    hash.Add(chunk.blob());
    chunk.set_blob(hash.Finish());
    writer->Write(chunk);
    return grpc::Status::OK;
  }

  absl::Notification stopping_;
  std::atomic<bool> must_interrupt_ = false;
  int port_ = 0;
  std::unique_ptr<grpc::Server> server_;
};

TEST(DownloadTest, GetStreamHasNoOverallDeadline) {
  FakeChunkServer server;
  const Outcome outcome =
      RunWithEndpoints(server.address(), {"get", "k", "--stream", "--print-value-only"});
  EXPECT_EQ(outcome.code, kOk);
  EXPECT_EQ(outcome.output, "1\n2\n");
}

// Tier: full
TEST(DownloadTest, GetStreamTimesOutIfServerStalls) {
  FakeChunkServer server;
  const Outcome outcome =
      RunWithEndpoints(server.address(), {"get", "stall", "--stream", "--command-timeout=100ms"});
  EXPECT_EQ(outcome.code, kBadConnection);
  EXPECT_THAT(outcome.output, HasSubstr("Error: Deadline Exceeded"));
}

// "snapshot save" syncs the parent directory of the output file. That must also work when the path
// is a bare file name with no directory component.
TEST(DownloadTest, SnapshotSaveAcceptsPathWithOrWithoutDirectory) {
  FakeChunkServer server;
  const testing::TempDir dir;
  const std::filesystem::path original_dir = std::filesystem::current_path();
  std::filesystem::current_path(dir.path());
  for (const std::string& path : {dir / "absolute.db", std::string("relative.db")}) {
    const Outcome outcome = RunWithEndpoints(server.address(), {"snapshot", "save", path});
    EXPECT_EQ(outcome.code, kOk) << outcome.output;
    EXPECT_THAT(testing::ReadFile(path), StartsWith("contents"));
  }
  std::filesystem::current_path(original_dir);
}

TEST(DownloadTest, SnapshotSaveRepeatsInterruptedDownloadOnlyToFile) {
  FakeChunkServer server;
  const testing::TempDir dir;
  Sha256 hash;
  hash.Add("contents");
  server.InterruptNextSnapshot();
  EXPECT_EQ(RunWithEndpoints(server.address(), {"snapshot", "save", dir / "db"}).code, kOk);
  EXPECT_EQ(testing::ReadFile(dir / "db"), "contents" + hash.Finish());
  server.InterruptNextSnapshot();
  EXPECT_THAT(RunWithEndpoints(server.address(), {"snapshot", "save", "-"}).output,
              HasSubstr("member lost; discard the output"));
}

TEST(DownloadTest, SnapshotSaveWritesToStdout) {
  FakeChunkServer server;
  Sha256 hash;
  hash.Add("contents");
  const Outcome outcome = RunWithEndpoints(server.address(), {"snapshot", "save", "-"});
  EXPECT_EQ(outcome.code, kOk);
  EXPECT_EQ(outcome.output, "contents" + hash.Finish() + "Snapshot written to stdout\n");
  EXPECT_FALSE(std::filesystem::exists("-"));
}

// The fake server's snapshot has a valid checksum, but it is not a database.
TEST(DownloadTest, SnapshotSaveKeepsOldBackupsIfNewOneIsInvalid) {
  FakeChunkServer server;
  const testing::TempDir dir;
  const std::string old_backup = dir / "synod-19700101T000000.000Z.db";
  testing::WriteFile(old_backup, "old");
  const Outcome outcome =
      RunWithEndpoints(server.address(), {"snapshot", "save", "--dir", dir.path(), "--keep=1"});
  EXPECT_NE(outcome.code, kOk);
  EXPECT_THAT(outcome.output, HasSubstr("cannot verify"));
  EXPECT_TRUE(std::filesystem::remove(old_backup));
  EXPECT_TRUE(std::filesystem::is_empty(dir.path()));
}

}  // namespace
}  // namespace synod::ctl
