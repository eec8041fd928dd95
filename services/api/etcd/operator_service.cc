// Implements the methods with which synodctl finalizes an upgrade and reports a backup. Both are
// idempotent, so they ignore the metadata that deduplicates writes.
#include <string>
#include <variant>

#include "absl/strings/str_cat.h"
#include "services/api/core/call/unary_call.h"
#include "services/api/etcd/etcd_services.h"
#include "services/cluster/interface/upgrade_readiness.h"
#include "synod/cluster/v1/cluster.pb.h"

namespace synod::api {
namespace {

// Precondition: !readiness.is_ready().
absl::Status UpgradeNotReadyError(const cluster::UpgradeReadiness& readiness) {
  const bool is_outdated = readiness.outdated != nullptr;
  const cluster::Member& member = is_outdated ? *readiness.outdated : *readiness.unreachable;
  return absl::FailedPreconditionError(
      absl::StrCat("synod: cannot raise the cluster version to ", readiness.target, ": member ",
                   member.name.empty() ? absl::StrCat(absl::Hex(member.id.value())) : member.name,
                   is_outdated ? absl::StrCat(" supports at most version ",
                                              member.supported_versions.max, "; upgrade it first")
                               : " is unreachable; start it or remove it from the cluster"));
}

// Any member can serve the call, because every member is connected to all the others.
class FinalizeUpgradeCall final
    : public UnaryCall<cluster::v1::FinalizeUpgradeRequest, cluster::v1::FinalizeUpgradeResponse> {
 public:
  using UnaryCall::UnaryCall;

 private:
  // The linearizable read also brings the member list up to date.
  void Begin() override { BeginAuthorization(/*linearizable=*/true); }

  void OnAuthorized() override {
    const cluster::NodeStatus status = backend().Status();
    const cluster::UpgradeReadiness readiness = cluster::CheckUpgradeReadiness(status.members);
    if (const auto view = backend().View(); view->cluster_version() >= readiness.target) {
      return Succeed(view->cluster_version(), view->revision());
    }
    if (!readiness.is_ready()) return Fail(UpgradeNotReadyError(readiness));
    Propose(kv::RaiseClusterVersionRequest{readiness.target});
  }

  void OnApplied(kv::Result result) override {
    Succeed(std::get<kv::RaiseClusterVersionResponse>(result.response).version, result.revision);
  }

  void Succeed(kv::ClusterVersion version, kv::Revision revision) {
    response_.set_cluster_version(version);
    Complete(revision);
  }
};

class RecordBackupCall final
    : public UnaryCall<cluster::v1::RecordBackupRequest, cluster::v1::RecordBackupResponse> {
 public:
  using UnaryCall::UnaryCall;

 private:
  void Begin() override { BeginAuthorization(/*linearizable=*/true); }

  void OnAuthorized() override {
    if (request_.revision() <= 0) {
      return Fail(absl::InvalidArgumentError(absl::StrCat(
          "synod: invalid backup revision ", request_.revision(), "; must be positive")));
    }
    Propose(kv::RecordBackupRequest{{.unix_time_ms = absl::ToUnixMillis(environment().clock.Wall()),
                                     .revision = request_.revision()}});
  }

  void OnApplied(kv::Result result) override { Complete(result.revision); }
};

}  // namespace

void RegisterOperatorMethods(const LoopEnvironment& environment, GrpcMethods& methods) {
  RegisterCall<FinalizeUpgradeCall>(environment, Method::kFinalizeUpgrade, methods);
  RegisterCall<RecordBackupCall>(environment, Method::kRecordBackup, methods);
}

}  // namespace synod::api
