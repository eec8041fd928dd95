#include <utility>

#include "etcd/lock.pb.h"
#include "services/api/call/unary_call.h"
#include "services/api/core/error_table.h"
#include "services/api/locks/candidacy.h"
#include "services/api/locks/lock_services.h"
#include "services/kv/command/validate.h"

namespace synod::api {
namespace {

class LockCall final
    : public UnaryCall<v3lockpb::LockRequest, v3lockpb::LockResponse, CandidateCall> {
 public:
  using UnaryCall::UnaryCall;

 private:
  void Begin() override { Enqueue(request_.name(), request_.lease(), std::nullopt); }
  void OnGranted(kv::Revision revision) override {
    response_.set_key(key());
    Reply(revision);
  }
  absl::Status SessionExpiredError() const override {
    return absl::UnknownError("mutex: session is expired");
  }
};

class UnlockCall final
    : public UnaryCall<v3lockpb::UnlockRequest, v3lockpb::UnlockResponse, WaitingCall> {
 public:
  using UnaryCall::UnaryCall;

 private:
  void Begin() override {
    kv::DeleteRangeRequest unlock{.key = request_.key()};
    if (const kv::Error error = kv::Validate(unlock); error != kv::Error::kNone) {
      return Fail(ToStatus(error));
    }
    writer().Submit(std::move(unlock));
  }
  void OnApplied(kv::Result result) override { Reply(result.revision); }
};

}  // namespace

void RegisterLockService(const CallRegistry& calls, WatchService* watch_service) {
  using enum Method;
  calls.Add<LockCall>(kLock, watch_service);
  calls.Add<UnlockCall>(kUnlock, watch_service);
}

}  // namespace synod::api
