#include "services/tools/ctl/store/undo_client.h"

#include <algorithm>
#include <string>
#include <utility>

#include "absl/time/clock.h"
#include "common/base/status_macros.h"
#include "common/etcd/metadata.h"
#include "etcd/lease.grpc.pb.h"
#include "services/tools/ctl/client/survey.h"
#include "synod/store/v1/store.grpc.pb.h"

namespace synod::ctl {
namespace {

constexpr absl::Duration kMinUndoTimeout = absl::Minutes(1);

bool MayHaveTakenEffect(const absl::Status& status) {
  return absl::IsUnavailable(status) || absl::IsDeadlineExceeded(status) ||
         absl::IsAborted(status) || absl::IsCancelled(status) || absl::IsUnknown(status) ||
         absl::IsInternal(status);
}

absl::Duration UndoTimeout(const Session& session) {
  return std::max(session.command_timeout(), kMinUndoTimeout);
}

etcdserverpb::RangeRequest RangeOfSpan(const kv::Span& keys) {
  etcdserverpb::RangeRequest request;
  const std::string nul(1, '\0');  // The lowest key, and the end of an unbounded range.
  request.set_key(std::max(keys.lower, nul));
  request.set_range_end(std::max(keys.upper, nul));
  return request;
}

}  // namespace

UndoClient::UndoClient(const Session* session)
    : session_(*session), client_(*session, {.retry_timeout = UndoTimeout(*session)}) {}

absl::StatusOr<cluster::v1::View> UndoClient::Connect() {
  RETURN_IF_ERROR(client_.Connect());
  cluster::v1::View view;
  RETURN_IF_ERROR(Retry([&](const std::shared_ptr<grpc::Channel>& channel) -> absl::Status {
    ASSIGN_OR_RETURN(view, FetchView(session_, channel));
    if (view.cluster_uuid().empty()) return absl::UnavailableError("the node is still starting");
    return absl::OkStatus();
  }));
  return view;
}

template <class Service, class Request, class Response>
absl::StatusOr<Response> UndoClient::CallWithRetries(UnaryMethod<Service, Request, Response> method,
                                                     const Request& request) {
  Response response;
  RETURN_IF_ERROR(Retry([&](const std::shared_ptr<grpc::Channel>& channel) {
    typename Service::Stub stub(channel);
    const absl::Status status =
        ToAbslStatus((stub.*method)(NewContext().get(), request, &response));
    if (MayHaveTakenEffect(status)) had_unknown_outcome_ = true;
    return status;
  }));
  return response;
}

// The read covers all of the keys, because a read that spans shards aligns their revisions.
absl::StatusOr<int64_t> UndoClient::CurrentRevision(const kv::Span& keys) {
  using etcdserverpb::KV;
  etcdserverpb::RangeRequest request = RangeOfSpan(keys);
  request.set_count_only(true);
  ASSIGN_OR_RETURN(const auto response, CallWithRetries<KV>(&KV::Stub::Range, request));
  return response.header().revision();
}

absl::StatusOr<bool> UndoClient::IsCompacted(const kv::Span& keys, int64_t revision) {
  using etcdserverpb::KV;
  etcdserverpb::RangeRequest request;
  request.set_key(RangeOfSpan(keys).key());
  request.set_revision(revision);
  request.set_count_only(true);
  const absl::Status status = CallWithRetries<KV>(&KV::Stub::Range, request).status();
  if (absl::IsOutOfRange(status)) return true;
  RETURN_IF_ERROR(status);
  return false;
}

absl::StatusOr<etcdserverpb::TxnResponse> UndoClient::Txn(const etcdserverpb::TxnRequest& request) {
  return CallWithRetries<etcdserverpb::KV>(&etcdserverpb::KV::Stub::Txn, request);
}

absl::StatusOr<bool> UndoClient::HasLeaseEnded(int64_t lease) {
  using etcdserverpb::Lease;
  etcdserverpb::LeaseTimeToLiveRequest request;
  request.set_id(lease);
  ASSIGN_OR_RETURN(const auto response,
                   CallWithRetries<Lease>(&Lease::Stub::LeaseTimeToLive, request));
  return response.ttl() < 0;
}

absl::StatusOr<UndoClient::LastChange> UndoClient::FindLastChange(const std::string& key,
                                                                  int64_t max_revision) {
  using store::v1::Store;
  store::v1::HistoryRequest request;
  request.set_key(key);
  request.set_revision(max_revision);
  request.set_limit(1);
  request.set_max_value_bytes(1);  // 0 would select the whole value.
  const auto page = CallWithRetries<Store>(&Store::Stub::History, request);
  // etcd lacks the call, and the previous owner of a moved key may have compacted it.
  const bool lacks_history =
      absl::IsUnimplemented(page.status()) || absl::IsOutOfRange(page.status());
  if (lacks_history && max_revision == 0) return LastChange{.compact_revision = INT64_MAX};
  RETURN_IF_ERROR(page.status());
  return LastChange{page->versions().empty() ? 0 : page->versions(0).kv().mod_revision(),
                    page->compact_revision()};
}

// A call is aborted while a shard moves or the voters verify their data, and if a balancer suspects
// it of crashing a node.
absl::Status UndoClient::Retry(Session::Attempt attempt) {
  return client_.Run([&](const std::shared_ptr<grpc::Channel>& channel) {
    const absl::Status status = attempt(channel);
    return absl::IsAborted(status) ? absl::UnavailableError(status.message()) : status;
  });
}

std::unique_ptr<grpc::ClientContext> UndoClient::NewContext() const {
  auto context = session_.NewContext();
  context->set_deadline(absl::ToChronoTime(absl::Now() + UndoTimeout(session_)));
  context->AddMetadata(etcd::kGuardedPutKey, "true");
  return context;
}

UndoClient::Scan::Scan(UndoClient* client, const kv::Span& keys, int64_t revision)
    : undo_(*client), request_(RangeOfSpan(keys)) {
  request_.set_revision(revision);
}

UndoClient::Scan::~Scan() {
  if (stream_ != nullptr) context_->TryCancel();
}

absl::StatusOr<const mvccpb::KeyValue*> UndoClient::Scan::Next() {
  while (next_index_ == chunk_.kvs_size()) {
    if (at_end_) return nullptr;
    RETURN_IF_ERROR(undo_.Retry([this](const auto& channel) { return ReadChunk(channel); }));
  }
  return &chunk_.kvs(next_index_++);
}

absl::Status UndoClient::Scan::ReadChunk(const std::shared_ptr<grpc::Channel>& channel) {
  if (stream_ == nullptr) {
    context_ = undo_.NewContext();
    stream_ = etcdserverpb::KV::Stub(channel).RangeStream(context_.get(), request_);
  }
  if (etcdserverpb::RangeStreamResponse response; stream_->Read(&response)) {
    chunk_.Swap(response.mutable_range_response());
    next_index_ = 0;
    if (!chunk_.kvs().empty()) request_.set_key(chunk_.kvs().rbegin()->key() + '\0');
    at_end_ = chunk_.has_header();  // Only the last chunk has a header.
    return absl::OkStatus();
  }
  const absl::Status status = ToAbslStatus(std::exchange(stream_, nullptr)->Finish());
  if (status.ok()) return absl::UnavailableError("the list of keys ended early");
  // A compaction has overtaken the stream. A scan of the current keys can resume at a later
  // revision.
  if (absl::IsOutOfRange(status) && request_.revision() == 0)
    return absl::UnavailableError(status.message());
  return status;
}

}  // namespace synod::ctl
