#include "services/api/call/call_audit.h"

#include <string>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/outcome.h"
#include "common/net/url.h"
#include "etcd/auth.pb.h"
#include "etcd/cluster.pb.h"
#include "etcd/kv.pb.h"
#include "etcd/maintenance.pb.h"
#include "services/api/core/error_table.h"
#include "synod/cluster/v1/cluster.pb.h"
#include "synod/sharding/v1/admin.pb.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;
using google::protobuf::Message;

// Returns null if `message` has another type.
template <class Request>
const Request* RequestAs(const Message* message) {
  return dynamic_cast<const Request*>(message);
}

AuditRecord::Details AuthDetails(const Message* message) {
  if (const auto* request = RequestAs<pb::AuthenticateRequest>(message))
    return {{"target_user", request->name()}};
  if (const auto* request = RequestAs<pb::AuthUserAddRequest>(message))
    return {{"target_user", request->name()}};
  if (const auto* request = RequestAs<pb::AuthUserDeleteRequest>(message))
    return {{"target_user", request->name()}};
  if (const auto* request = RequestAs<pb::AuthUserChangePasswordRequest>(message))
    return {{"target_user", request->name()}};
  if (const auto* request = RequestAs<pb::AuthUserGrantRoleRequest>(message))
    return {{"target_user", request->user()}, {"role", request->role()}};
  if (const auto* request = RequestAs<pb::AuthUserRevokeRoleRequest>(message))
    return {{"target_user", request->name()}, {"role", request->role()}};
  if (const auto* request = RequestAs<pb::AuthRoleAddRequest>(message))
    return {{"role", request->name()}};
  if (const auto* request = RequestAs<pb::AuthRoleDeleteRequest>(message))
    return {{"role", request->role()}};
  if (const auto* request = RequestAs<pb::AuthRoleGrantPermissionRequest>(message)) {
    return {{"role", request->name()},
            {"permission", authpb::Permission::Type_Name(request->perm().permtype())},
            {"key", request->perm().key()},
            {"range_end", request->perm().range_end()}};
  }
  if (const auto* request = RequestAs<pb::AuthRoleRevokePermissionRequest>(message))
    return {
        {"role", request->role()}, {"key", request->key()}, {"range_end", request->range_end()}};
  return {};
}

// Invalid URLs are omitted, because they may contain credentials.
std::string ValidUrls(const google::protobuf::RepeatedPtrField<std::string>& texts) {
  const auto urls = NormalizePeerUrls({texts.begin(), texts.end()});
  return urls.ok() ? absl::StrJoin(*urls, ",") : "";
}

AuditRecord::Details RequestDetails(const Message* message, const MemberNames& names) {
  const auto member = [&names](uint64_t id, AuditRecord::Details details = {}) {
    details.insert(details.begin(),
                   {{"member", names.NameOf(NodeId(id))}, {"member_id", HexId(NodeId(id))}});
    return details;
  };
  if (const auto* request = RequestAs<pb::MemberAddRequest>(message)) {
    return {{"peer_urls", ValidUrls(request->peerurls())},
            {"learner", request->islearner() ? "true" : "false"}};
  }
  if (const auto* request = RequestAs<pb::MemberRemoveRequest>(message))
    return member(request->id());
  if (const auto* request = RequestAs<pb::MemberUpdateRequest>(message))
    return member(request->id(), {{"peer_urls", ValidUrls(request->peerurls())}});
  if (const auto* request = RequestAs<pb::MemberPromoteRequest>(message))
    return member(request->id());
  if (const auto* request = RequestAs<pb::MoveLeaderRequest>(message))
    return member(request->targetid());
  if (const auto* request = RequestAs<pb::AlarmRequest>(message)) {
    return member(request->memberid(),
                  {{"alarm", pb::AlarmType_Name(request->alarm())},
                   {"change", pb::AlarmRequest::AlarmAction_Name(request->action())}});
  }
  if (const auto* request = RequestAs<pb::CompactionRequest>(message))
    return {{"revision", absl::StrCat(request->revision())}};
  if (const auto* request = RequestAs<cluster::v1::RecordBackupRequest>(message))
    return {{"revision", absl::StrCat(request->revision())}};
  if (const auto* request = RequestAs<shardpb::AddShardRequest>(message))
    return {{"shard", request->name()}, {"endpoints", ValidUrls(request->endpoints())}};
  if (const auto* request = RequestAs<shardpb::RemoveShardRequest>(message))
    return {{"shard", request->name()},
            {"discard_data", request->discard_data() ? "true" : "false"}};
  if (const auto* request = RequestAs<shardpb::MoveRequest>(message)) {
    return {{"prefix", request->prefix()},
            {"shard", request->destination()},
            {"force", request->force() ? "true" : "false"}};
  }
  if (const auto* request = RequestAs<shardpb::AbortMoveRequest>(message))
    return {{"prefix", request->prefix()}};
  return AuthDetails(message);
}

// Health checks list the alarms all the time. If the request has not been read, the call counts as
// such a query unless it was denied.
bool IsAlarmQuery(Method method, AuditOutcome outcome, const Message* message) {
  if (method != Method::kAlarm || outcome == AuditOutcome::kDenied) return false;
  const auto* request = RequestAs<pb::AlarmRequest>(message);
  return request == nullptr || request->action() == pb::AlarmRequest::GET;
}

std::string AuthenticatedUser(const AdmittedCall& call, AuditOutcome outcome,
                              const Message* message) {
  if (const auto* login = RequestAs<pb::AuthenticateRequest>(message)) {
    return outcome == AuditOutcome::kSuccess ? login->name() : "";
  }
  const std::string& user = call.authorizer().admitted_principal().user;
  if (!user.empty() || outcome == AuditOutcome::kDenied || outcome == AuditOutcome::kFailure) {
    return user;
  }
  // Authentication may have been enabled after the call was admitted.
  const auto view = call.environment().backend->View();
  return call.authorizer().Identify(view->auth()).value_or(kv::Principal()).user;
}

// Returns the client's IP address according to a trusted balancer, or an empty string.
std::string ForwardedAddress(const AdmittedCall& call) {
  if (!call.environment().IsTrustedProxy(call.connection())) return "";
  return ProxiedAddress(call.Metadata(kClientKey));
}

}  // namespace

AuditOutcome CallAuditOutcome(const absl::Status& status, bool started) {
  // etcd reports these two denials as INVALID_ARGUMENT.
  if (status == ToStatus(errors::kAuthFailed) || status == ToStatus(kv::Error::kUserEmpty)) {
    return AuditOutcome::kDenied;
  }
  if (started && !status.ok() && rpc::OutcomeOf(status).execution == rpc::Execution::kUnknown) {
    return AuditOutcome::kUnknown;
  }
  return AuditOutcomeOf(status);
}

void AuditCall(const AdmittedCall& call, AuditOutcome outcome, const absl::Status& status,
               const Message* request) {
  Logger* const logger = call.environment().options.logger;
  const Method method = call.method();
  if (logger == nullptr || IsAlarmQuery(method, outcome, request)) return;
  const absl::string_view path = etcd::GetMethodInfo(method).path;
  logger->Audit({.action = path.substr(path.rfind('/') + 1),
                 .outcome = outcome,
                 .is_authentication = method == Method::kAuthenticate || !IsAudited(method),
                 .user = AuthenticatedUser(call, outcome, request),
                 .certificate = std::string(call.authorizer().credentials().certificate_name),
                 .client = call.connection().host(),
                 .forwarded_for = ForwardedAddress(call),
                 .details = RequestDetails(request, logger->member_names()),
                 .error = std::string(status.message())});
}

}  // namespace synod::api
