#include "services/api/call/call_load.h"

#include <algorithm>
#include <string>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "common/grpc/grpc_headers.h"
#include "etcd/election.pb.h"
#include "etcd/kv.pb.h"
#include "etcd/lock.pb.h"
#include "etcd/watch.pb.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

template <class Request>
void AddKeysOf(const Request& request, LoadSketch::Source& source) {
  if constexpr (requires { request.range_end(); }) {
    source.ranges.push_back({request.key(), request.range_end()});
  } else if constexpr (requires { request.key(); }) {
    source.ranges.push_back({request.key(), {}});
  } else {
    source.ranges.push_back({request.name(), {}});
  }
}

// Comparisons count only if there is no operation, because they usually guard the actual work.
void AddKeysOf(const pb::TxnRequest& txn, LoadSketch::Source& source) {
  for (const auto* branch : {&txn.success(), &txn.failure()}) {
    for (const pb::RequestOp& op : *branch) {
      if (op.has_request_range()) AddKeysOf(op.request_range(), source);
      if (op.has_request_put()) AddKeysOf(op.request_put(), source);
      if (op.has_request_delete_range()) AddKeysOf(op.request_delete_range(), source);
      if (op.has_request_txn()) AddKeysOf(op.request_txn(), source);
      source.is_write |= op.has_request_put() || op.has_request_delete_range();
    }
  }
  if (!source.ranges.empty()) return;
  for (const pb::Compare& compare : txn.compare()) AddKeysOf(compare, source);
}

void DescribeLoadRequest(const google::protobuf::Message& request, LoadSketch::Source& source) {
  switch (source.method) {
    case Method::kRange:
    case Method::kRangeStream:
      return AddKeysOf(static_cast<const pb::RangeRequest&>(request), source);
    case Method::kPut:
      return AddKeysOf(static_cast<const pb::PutRequest&>(request), source);
    case Method::kDeleteRange:
      return AddKeysOf(static_cast<const pb::DeleteRangeRequest&>(request), source);
    case Method::kTxn:
      source.is_write = false;
      return AddKeysOf(static_cast<const pb::TxnRequest&>(request), source);
    case Method::kWatch:
      if (const auto& watch = static_cast<const pb::WatchRequest&>(request);
          watch.has_create_request())
        AddKeysOf(watch.create_request(), source);
      return;
    case Method::kLock:
      return AddKeysOf(static_cast<const v3lockpb::LockRequest&>(request), source);
    case Method::kUnlock:
      return AddKeysOf(static_cast<const v3lockpb::UnlockRequest&>(request), source);
    case Method::kCampaign:
      return AddKeysOf(static_cast<const v3electionpb::CampaignRequest&>(request), source);
    case Method::kProclaim:
      return AddKeysOf(static_cast<const v3electionpb::ProclaimRequest&>(request).leader(), source);
    case Method::kResign:
      return AddKeysOf(static_cast<const v3electionpb::ResignRequest&>(request).leader(), source);
    case Method::kLeader:
    case Method::kObserve:
      return AddKeysOf(static_cast<const v3electionpb::LeaderRequest&>(request), source);
    default:
      return;
  }
}

// Bounds the size and the characters of a name, at a fraction of the cost of ProxiedAddress().
bool ResemblesIpAddress(absl::string_view text) {
  constexpr size_t kMaxAddressBytes = 47;  // IPv6 in brackets.
  return !text.empty() && text.size() <= kMaxAddressBytes && std::ranges::all_of(text, [](char c) {
    return absl::ascii_isxdigit(static_cast<unsigned char>(c)) || c == '.' || c == ':' ||
           c == '[' || c == ']';
  });
}

std::string LoadClientName(const AdmittedCall& call) {
  const std::string& host = call.connection().host();
  const absl::string_view forwarded = call.Metadata(kClientKey);
  const absl::string_view caller = forwarded.substr(0, forwarded.find('/'));
  if (caller == host || !ResemblesIpAddress(caller)) return host;
  if (call.environment().IsTrustedProxy(call.connection())) return std::string(caller);
  return absl::StrCat(caller, kViaProxy, host);
}

LoadSketch::Source LoadSourceOf(const AdmittedCall& call) {
  return {.method = call.method(),
          .is_write = call.IsWrite(),
          .client = LoadClientName(call),
          .user = call.authorizer().admitted_principal().user};
}

}  // namespace

void RecordLoad(const AdmittedCall& call, const Traffic& traffic,
                const google::protobuf::Message* request) {
  call.options().load_sketch->Record(call.backend().Now(), traffic, [&] {
    LoadSketch::Source source = LoadSourceOf(call);
    if (request != nullptr) DescribeLoadRequest(*request, source);
    return source;
  });
}

void RecordLoad(const AdmittedCall& call, const Traffic& traffic, const kv::KeyRange& keys) {
  call.options().load_sketch->Record(call.backend().Now(), traffic, [&] {
    LoadSketch::Source source = LoadSourceOf(call);
    source.ranges = {keys};
    return source;
  });
}

}  // namespace synod::api
