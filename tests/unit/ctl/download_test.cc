// Tests the commands that receive a large result as a stream of chunks.
#include <gmock/gmock.h>
#include <grpcpp/grpcpp.h>
#include <gtest/gtest.h>

#include <chrono>
#include <memory>
#include <string>

#include "absl/strings/str_cat.h"
#include "absl/synchronization/notification.h"
#include "etcd/kv.grpc.pb.h"
#include "tests/unit/ctl/run_synodctl.h"

namespace synod::ctl {
namespace {

namespace pb = etcdserverpb;
using ::testing::HasSubstr;

class FakeChunkServer final : public pb::KV::Service {
 public:
  FakeChunkServer() {
    grpc::ServerBuilder builder;
    builder.AddListeningPort("127.0.0.1:0", grpc::InsecureServerCredentials(), &port_);
    builder.RegisterService(static_cast<pb::KV::Service*>(this));
    server_ = builder.BuildAndStart();
  }
  ~FakeChunkServer() override { stopping_.Notify(); }

  std::string address() const { return absl::StrCat("127.0.0.1:", port_); }

 private:
  // Sends two chunks, and then stalls if the key is "stall". Rejects a call that has a deadline.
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

  absl::Notification stopping_;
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

TEST(DownloadTest, GetStreamTimesOutIfServerStalls) {
  FakeChunkServer server;
  const Outcome outcome =
      RunWithEndpoints(server.address(), {"get", "stall", "--stream", "--command-timeout=100ms"});
  EXPECT_EQ(outcome.code, kBadConnection);
  EXPECT_THAT(outcome.output, HasSubstr("Error: Deadline Exceeded"));
}

}  // namespace
}  // namespace synod::ctl
