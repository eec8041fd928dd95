#include "services/api/call/call_audit.h"

#include <bit>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/outcome.h"
#include "common/net/url.h"
#include "etcd/auth.pb.h"
#include "etcd/cluster.pb.h"
#include "etcd/kv.pb.h"
#include "etcd/maintenance.pb.h"
#include "services/api/wire/error_table.h"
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

AuditRecord CallRecord(const AdmittedCall& call, AuditOutcome outcome, const absl::Status& status,
                       const Message* request) {
  const absl::string_view path = etcd::GetMethodInfo(call.method()).path;
  return {.action = path.substr(path.rfind('/') + 1),
          .outcome = outcome,
          .user = AuthenticatedUser(call, outcome, request),
          .certificate = std::string(call.authorizer().credentials().certificate_name),
          .client = call.connection().host(),
          .forwarded_for = ForwardedAddress(call),
          .error = std::string(status.message())};
}

// Deletes of this size cannot flood the log, because their keys must be written first.
constexpr int64_t kMinAlwaysAuditedKeys = 1000;

struct RangeDelete {
  const pb::DeleteRangeRequest* request;
  const kv::DeleteRangeResponse* response;  // Null if it is not available.
};

template <class Response>
const Response* ResponseOf(const AuditedWrite& write) {
  if (write.result == nullptr || write.result->error != kv::Error::kNone) return nullptr;
  return std::get_if<Response>(&write.result->response);
}

// Follows the branches that were executed, or all branches if `response` is null.
void FindRangeDeletes(const pb::TxnRequest& txn, const kv::TxnResponse* response,
                      std::vector<RangeDelete>& deletes) {
  for (const bool succeeded : {true, false}) {
    if (response != nullptr && response->succeeded != succeeded) continue;
    size_t index = 0;
    for (const pb::RequestOp& op : succeeded ? txn.success() : txn.failure()) {
      const bool has_result = response != nullptr && index < response->responses.size();
      const kv::OperationResponse* result = has_result ? &response->responses[index++] : nullptr;
      if (op.has_request_txn()) {
        FindRangeDeletes(op.request_txn(), std::get_if<kv::TxnResponse>(result), deletes);
      } else if (!op.request_delete_range().range_end().empty()) {
        deletes.push_back(
            {&op.request_delete_range(), std::get_if<kv::DeleteRangeResponse>(result)});
      }
    }
  }
}

std::vector<RangeDelete> RangeDeletesOf(const pb::DeleteRangeRequest& request,
                                        const AuditedWrite& write) {
  if (request.range_end().empty()) return {};
  return {RangeDelete{&request, ResponseOf<kv::DeleteRangeResponse>(write)}};
}

std::vector<RangeDelete> RangeDeletesOf(const pb::TxnRequest& request, const AuditedWrite& write) {
  std::vector<RangeDelete> deletes;
  FindRangeDeletes(request, ResponseOf<kv::TxnResponse>(write), deletes);
  return deletes;
}

// The part of a range delete's record that does not depend on the request or the result.
struct DeleteCaller {
  Logger* logger;
  Method method;
  AuditRecord record;
};

DeleteCaller DeleteCallerOf(const AdmittedCall& call, const AuditedWrite& write) {
  AuditRecord record = CallRecord(call, write.outcome, write.status, /*request=*/nullptr);
  // No balancer is trusted by default, but the record must still lead to the caller.
  if (record.forwarded_for.empty()) record.claimed_for = ProxiedAddress(call.Metadata(kClientKey));
  return {call.options().logger, call.method(), std::move(record)};
}

void AuditRangeDelete(const DeleteCaller& caller, const RangeDelete& range_delete,
                      const AuditedWrite& write) {
  const auto& [request, response] = range_delete;
  AuditRecord record = caller.record;
  record.outcome = write.outcome;
  record.details = {{"key", request->key()}, {"range_end", request->range_end()}};
  const bool has_deleted = write.outcome == AuditOutcome::kSuccess;
  // If the response was discarded, only the count of the entire command remains.
  const bool is_count_exact = response != nullptr || caller.method == Method::kDeleteRange;
  int64_t count = 0;
  if (response != nullptr || has_deleted) {
    count = response != nullptr ? response->deleted : write.result->delete_count;
    record.details.emplace_back(is_count_exact ? "deleted" : "txn_deleted", absl::StrCat(count));
  }
  if (write.result != nullptr)
    record.details.emplace_back("revision", absl::StrCat(write.result->revision));
  if (!has_deleted || !is_count_exact || count < kMinAlwaysAuditedKeys) {
    const absl::string_view key = request->key();
    record.routine_limit = AuditRecord::RoutineLimit{
        .size_class = static_cast<int>(std::bit_width(static_cast<uint64_t>(count))),
        .subject = key.substr(0, key.find('/', 1))};
  }
  caller.logger->Audit(record);
}

template <class Request>
void AuditDeletesOf(const AdmittedCall& call, const Request& request, const AuditedWrite& write) {
  if (call.options().logger == nullptr) return;
  for (const RangeDelete& range_delete : RangeDeletesOf(request, write)) {
    AuditRangeDelete(DeleteCallerOf(call, write), range_delete, write);
    if (write.outcome == AuditOutcome::kDenied) return;
  }
}

template <class Request>
std::unique_ptr<group::LateResultHandler> MakeLateAuditOf(const AdmittedCall& call,
                                                          const Request& request) {
  constexpr size_t kOverheadBytes = 1024;
  if (call.options().logger == nullptr) return nullptr;
  DeleteCaller caller = DeleteCallerOf(call, {AuditOutcome::kUnknown});
  auto handler = std::make_unique<group::LateResultHandler>();
  handler->bytes = kOverheadBytes + caller.record.user.size() + request.SpaceUsedLong();
  handler->done = [caller = std::move(caller),
                   request = request](const group::ProposeOutcome& outcome) {
    if (!HasTakenEffect(outcome.result.error)) return;
    const AuditedWrite write = AuditedWrite::Executed(outcome.result);
    for (const RangeDelete& range_delete : RangeDeletesOf(request, write))
      AuditRangeDelete(caller, range_delete, write);
  };
  return handler;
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
  AuditRecord record = CallRecord(call, outcome, status, request);
  record.is_authentication = method == Method::kAuthenticate || !IsAudited(method);
  record.details = RequestDetails(request, logger->member_names());
  logger->Audit(record);
}

void AuditRangeDeletes(const AdmittedCall& call, const pb::DeleteRangeRequest& request,
                       const AuditedWrite& write) {
  AuditDeletesOf(call, request, write);
}

void AuditRangeDeletes(const AdmittedCall& call, const pb::TxnRequest& request,
                       const AuditedWrite& write) {
  AuditDeletesOf(call, request, write);
}

std::unique_ptr<group::LateResultHandler> MakeLateAudit(const AdmittedCall& call,
                                                        const pb::DeleteRangeRequest& request) {
  return MakeLateAuditOf(call, request);
}

std::unique_ptr<group::LateResultHandler> MakeLateAudit(const AdmittedCall& call,
                                                        const pb::TxnRequest& request) {
  return MakeLateAuditOf(call, request);
}

}  // namespace synod::api
