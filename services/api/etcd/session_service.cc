// Implements the methods with which a balancer obtains sessions for exactly-once writes.
#include <utility>
#include <variant>

#include "common/base/random.h"
#include "services/api/call/unary_call.h"
#include "services/api/core/error_table.h"
#include "services/api/etcd/etcd_services.h"
#include "synod/cluster/v1/cluster.pb.h"

namespace synod::api {
namespace {

class IdentifyCall final
    : public UnaryCall<cluster::v1::IdentifyRequest, cluster::v1::IdentifyResponse> {
 public:
  using UnaryCall::UnaryCall;

 private:
  // Admission has already authenticated the caller.
  void Begin() override {
    response_.set_user(authorizer().admitted_principal().user);
    Complete(backend().View()->revision());
  }
};

class OpenSessionCall final
    : public UnaryCall<cluster::v1::OpenSessionRequest, cluster::v1::OpenSessionResponse> {
 public:
  using UnaryCall::UnaryCall;

 private:
  void Begin() override {
    response_.set_secret(static_cast<int64_t>(RandomNumber()));
    writer().Submit(kv::OpenSessionRequest{response_.secret()});
  }

  void OnApplied(kv::Result result) override {
    response_.set_id(std::get<kv::OpenSessionResponse>(result.response).id);
    Complete(result.revision);
  }
};

}  // namespace

void RegisterSessionMethods(const CallRegistry& calls) {
  using enum Method;
  calls.Add<IdentifyCall>(kIdentify);
  calls.Add<OpenSessionCall>(kOpenSession);
}

}  // namespace synod::api
