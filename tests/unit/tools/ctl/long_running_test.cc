// Tests how long-running synodctl commands handle expired auth tokens and unavailable members.
#include <gmock/gmock.h>
#include <grpcpp/grpcpp.h>
#include <gtest/gtest.h>

#include <atomic>
#include <csignal>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/etcd/metadata.h"
#include "etcd/auth.grpc.pb.h"
#include "etcd/lease.grpc.pb.h"
#include "etcd/lock.grpc.pb.h"
#include "etcd/watch.grpc.pb.h"
#include "tests/unit/tools/ctl/run_synodctl.h"

namespace synod::ctl {
namespace {

namespace pb = etcdserverpb;
using ::testing::HasSubstr;

// A fake cluster member whose auth tokens are valid for only one call. Calls without a token are
// accepted.
class FakeMember final : public pb::Auth::Service,
                         public pb::Lease::Service,
                         public pb::Watch::Service,
                         public v3lockpb::Lock::Service {
 public:
  // The member responds to each keep-alive request with the next TTL in `ttls`. Once `ttls` is
  // exhausted, these requests fail with UNAVAILABLE.
  explicit FakeMember(std::vector<int64_t> ttls = {}) : ttls_(std::move(ttls)) {
    grpc::ServerBuilder builder;
    builder.AddListeningPort("127.0.0.1:0", grpc::InsecureServerCredentials(), &port_);
    builder.RegisterService(static_cast<pb::Auth::Service*>(this));
    builder.RegisterService(static_cast<pb::Lease::Service*>(this));
    builder.RegisterService(static_cast<pb::Watch::Service*>(this));
    builder.RegisterService(static_cast<v3lockpb::Lock::Service*>(this));
    server_ = builder.BuildAndStart();
  }

  std::string address() const { return absl::StrCat("127.0.0.1:", port_); }
  // Makes all calls fail, as on a member that has dropped out.
  void LoseLeader() { has_leader_ = false; }

 private:
  static grpc::Status NoLeader() {
    return {grpc::StatusCode::UNAVAILABLE, "etcdserver: no leader"};
  }

  grpc::Status CheckAndExpireToken(const grpc::ServerContext& context) {
    if (!has_leader_) return NoLeader();
    const auto token = context.client_metadata().find(etcd::kTokenKey);
    if (token == context.client_metadata().end()) return grpc::Status::OK;
    if (std::string(token->second.data(), token->second.size()) !=
        absl::StrCat(valid_token_.load())) {
      return {grpc::StatusCode::UNAUTHENTICATED, "etcdserver: invalid auth token"};
    }
    ++valid_token_;
    return grpc::Status::OK;
  }

  grpc::Status Authenticate(grpc::ServerContext*, const pb::AuthenticateRequest*,
                            pb::AuthenticateResponse* response) override {
    if (!has_leader_) return NoLeader();
    response->set_token(absl::StrCat(valid_token_.load()));
    return grpc::Status::OK;
  }
  grpc::Status LeaseGrant(grpc::ServerContext* context, const pb::LeaseGrantRequest* request,
                          pb::LeaseGrantResponse* response) override {
    response->set_id(7);
    response->set_ttl(request->ttl());
    return CheckAndExpireToken(*context);
  }
  grpc::Status LeaseRevoke(grpc::ServerContext* context, const pb::LeaseRevokeRequest*,
                           pb::LeaseRevokeResponse*) override {
    return CheckAndExpireToken(*context);
  }
  grpc::Status LeaseKeepAlive(
      grpc::ServerContext* context,
      grpc::ServerReaderWriter<pb::LeaseKeepAliveResponse, pb::LeaseKeepAliveRequest>* stream)
      override {
    if (grpc::Status status = CheckAndExpireToken(*context); !status.ok()) return status;
    for (pb::LeaseKeepAliveRequest request; stream->Read(&request);) {
      const size_t index = renewal_count_++;
      if (index >= ttls_.size()) return {grpc::StatusCode::UNAVAILABLE, "etcdserver: no leader"};
      pb::LeaseKeepAliveResponse response;
      response.set_ttl(ttls_[index]);
      stream->Write(response);
    }
    return grpc::Status::OK;
  }
  grpc::Status Lock(grpc::ServerContext* context, const v3lockpb::LockRequest*,
                    v3lockpb::LockResponse*) override {
    const grpc::Status status = CheckAndExpireToken(*context);  // This service drops the code.
    if (status.error_code() != grpc::StatusCode::UNAUTHENTICATED) return status;
    return {grpc::StatusCode::UNKNOWN, status.error_message()};
  }
  // Fails the first stream with UNAVAILABLE. On later streams, cancels the watch with a reason that
  // shows whether the auth token was valid.
  grpc::Status Watch(
      grpc::ServerContext* context,
      grpc::ServerReaderWriter<pb::WatchResponse, pb::WatchRequest>* stream) override {
    const bool has_valid_token = CheckAndExpireToken(*context).ok();
    if (++watch_count_ == 1) return {grpc::StatusCode::UNAVAILABLE, "etcdserver: no leader"};
    pb::WatchResponse response;
    response.set_created(true);
    response.set_canceled(true);
    response.set_cancel_reason(
        has_valid_token
            ? "resumed"
            : "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token");
    stream->Write(response);
    return grpc::Status::OK;
  }

  const std::vector<int64_t> ttls_;
  std::atomic<size_t> renewal_count_ = 0;
  std::atomic<bool> has_leader_ = true;
  std::atomic<int> valid_token_ = 1;
  std::atomic<int> watch_count_ = 0;
  int port_ = 0;
  std::unique_ptr<grpc::Server> server_;
};

class LongRunningTest : public ::testing::Test {
 protected:
  // "synodctl lock" blocks signals, so the fixture restores the signal mask after each test.
  LongRunningTest() { pthread_sigmask(SIG_SETMASK, nullptr, &original_signal_mask_); }
  ~LongRunningTest() override { pthread_sigmask(SIG_SETMASK, &original_signal_mask_, nullptr); }

 private:
  sigset_t original_signal_mask_;
};

TEST_F(LongRunningTest, LockRefreshesExpiredToken) {
  FakeMember member;
  const Outcome outcome =
      RunWithEndpoints(member.address(), {"--user=u:p", "lock", "l", "--ttl=600", "true"});
  EXPECT_EQ(outcome.code, kOk) << outcome.output;
}

TEST_F(LongRunningTest, LockPassesOverMemberWithoutLeader) {
  FakeMember sick;
  sick.LoseLeader();
  FakeMember healthy;
  const std::string endpoints = absl::StrCat(sick.address(), ",", healthy.address());
  for (const char* flag : {"--dial-timeout=2s", "--user=u:p"}) {
    const Outcome outcome = RunWithEndpoints(endpoints, {flag, "lock", "l", "--ttl=600", "true"});
    EXPECT_EQ(outcome.code, kOk) << flag << ": " << outcome.output;
  }
}

TEST_F(LongRunningTest, WatchRefreshesExpiredTokenWhenItResumes) {
  FakeMember member;
  EXPECT_THAT(RunWithEndpoints(member.address(), {"--user=u:p", "watch", "k"}).output,
              HasSubstr("watch was canceled (resumed)"));
}

TEST_F(LongRunningTest, KeepAliveRefreshesExpiredToken) {
  FakeMember member(std::vector<int64_t>{1, 0});
  EXPECT_EQ(RunWithEndpoints(member.address(), {"--user=u:p", "lease", "keep-alive", "7"}).output,
            "lease 0000000000000007 keepalived with TTL(1)\n"
            "lease 0000000000000007 expired or revoked.\n");
}

TEST_F(LongRunningTest, KeepAliveFailsOverToNextEndpoint) {
  FakeMember first(std::vector<int64_t>{3});
  FakeMember second(std::vector<int64_t>{0});
  const std::string endpoints = absl::StrCat(first.address(), ",", second.address());
  EXPECT_EQ(RunWithEndpoints(endpoints, {"lease", "keep-alive", "7"}).output,
            "lease 0000000000000007 keepalived with TTL(3)\n"
            "lease 0000000000000007 expired or revoked.\n");
}

TEST_F(LongRunningTest, KeepAliveFailsIfNoMemberRespondsWithinTtl) {
  FakeMember member(std::vector<int64_t>{1});
  const Outcome outcome = RunWithEndpoints(member.address(), {"lease", "keep-alive", "7"});
  EXPECT_EQ(outcome.code, kBadConnection);
  EXPECT_THAT(outcome.output, HasSubstr("Error: etcdserver: no leader"));
}

}  // namespace
}  // namespace synod::ctl
