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
#include "etcd/kv.pb.h"
#include "services/api/wire/error_table.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

std::string AuthenticatedUser(const AdmittedCall& call, AuditOutcome outcome) {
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

AuditRecord CallRecord(const AdmittedCall& call, AuditOutcome outcome, const absl::Status& status) {
  const absl::string_view path = etcd::GetMethodInfo(call.method()).path;
  return {.action = path.substr(path.rfind('/') + 1),
          .outcome = outcome,
          .user = AuthenticatedUser(call, outcome),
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
  AuditRecord record = CallRecord(call, write.outcome, write.status);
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

void AuditDetails::AddMember(uint64_t id) {
  if (logger != nullptr) Add("member", logger->member_names().NameOf(NodeId(id)));
  Add("member_id", HexId(NodeId(id)));
}

void AuditDetails::AddUrls(absl::string_view name,
                           const google::protobuf::RepeatedPtrField<std::string>& urls) {
  const auto normalized = NormalizePeerUrls({urls.begin(), urls.end()});
  Add(name, normalized.ok() ? absl::StrJoin(*normalized, ",") : "");
}

AuditOutcome CallAuditOutcome(const absl::Status& status, bool started) {
  // etcd reports these two denials as INVALID_ARGUMENT. If a session has stored the second one, the
  // request itself has named an empty user.
  const std::optional<etcd::Error> error = etcd::ErrorOf(status);
  if (error == etcd::Error::kAuthFailed ||
      (error == etcd::Error::kUserEmpty && !rpc::OutcomeOf(status).is_stored)) {
    return AuditOutcome::kDenied;
  }
  if (started && !status.ok() && rpc::OutcomeOf(status).execution == rpc::Execution::kUnknown) {
    return AuditOutcome::kUnknown;
  }
  return AuditOutcomeOf(status);
}

void AuditCall(const AdmittedCall& call, AuditOutcome outcome, const absl::Status& status,
               AuditDetails details) {
  Logger* const logger = call.options().logger;
  if (logger == nullptr || (details.is_query && outcome != AuditOutcome::kDenied)) return;

  AuditRecord record = CallRecord(call, outcome, status);
  record.is_authentication = details.login.has_value() || !call.is_audited();
  if (details.login) record.user = outcome == AuditOutcome::kSuccess ? *details.login : "";
  record.details = std::move(details.fields);
  logger->Audit(record);
}

void RangeDeleteAudit::Record(const AdmittedCall& call, const AuditedWrite& write) {
  const auto request = std::exchange(request_, {});
  if (const auto* deletion = std::get_if<const pb::DeleteRangeRequest*>(&request))
    AuditDeletesOf(call, **deletion, write);
  if (const auto* txn = std::get_if<const pb::TxnRequest*>(&request))
    AuditDeletesOf(call, **txn, write);
}

std::unique_ptr<group::LateResultHandler> RangeDeleteAudit::MakeLateHandler(
    const AdmittedCall& call) const {
  if (const auto* deletion = std::get_if<const pb::DeleteRangeRequest*>(&request_))
    return MakeLateAuditOf(call, **deletion);
  if (const auto* txn = std::get_if<const pb::TxnRequest*>(&request_))
    return MakeLateAuditOf(call, **txn);
  return nullptr;
}

}  // namespace synod::api
