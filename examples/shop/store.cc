#include "store.h"

#include <chrono>
#include <utility>

#include "tracing.h"

namespace shop {
namespace {

namespace pb = etcdserverpb;

// Long enough for the balancer to hide the election of a new leader.
constexpr std::chrono::seconds kCallTimeout(5);

void SetDeadline(grpc::ClientContext* context) {
  context->set_deadline(std::chrono::system_clock::now() + kCallTimeout);
}

// An error such as PERMISSION_DENIED concerns this service, so it would mislead its callers.
grpc::Status ToServiceStatus(const grpc::Status& status) {
  switch (status.error_code()) {
    case grpc::OK:
      return status;
    case grpc::CANCELLED:
    case grpc::DEADLINE_EXCEEDED:
    case grpc::RESOURCE_EXHAUSTED:
    case grpc::UNAVAILABLE:
      return {grpc::UNAVAILABLE, "store: " + status.error_message()};
    default:
      return {grpc::INTERNAL, "store: " + status.error_message()};
  }
}

}  // namespace

Store::Store(const std::shared_ptr<grpc::Channel>& channel, std::string user, std::string password)
    : auth_(pb::Auth::NewStub(channel)),
      kv_(pb::KV::NewStub(channel)),
      lease_(pb::Lease::NewStub(channel)),
      watch_(pb::Watch::NewStub(channel)),
      user_(std::move(user)),
      password_(std::move(password)) {}

grpc::Status Store::Get(const std::string& key, Entry* entry) {
  pb::RangeRequest request;
  request.set_key(key);
  pb::RangeResponse response;
  const grpc::Status status =
      Call([&](grpc::ClientContext* context) { return kv_->Range(context, request, &response); });
  if (!status.ok()) return status;

  const mvccpb::KeyValue found = response.kvs().empty() ? mvccpb::KeyValue() : response.kvs(0);
  *entry = {.key = key,
            .value = found.value(),
            .mod_revision = found.mod_revision(),
            .read_revision = response.header().revision()};
  return grpc::Status::OK;
}

grpc::Status Store::Commit(const std::vector<Entry>& entries, bool* committed) {
  pb::TxnRequest request;
  for (const Entry& entry : entries) {
    pb::Compare* const unchanged = request.add_compare();
    unchanged->set_key(entry.key);
    unchanged->set_target(pb::Compare::MOD);
    unchanged->set_result(pb::Compare::EQUAL);
    unchanged->set_mod_revision(entry.mod_revision);

    pb::PutRequest* const put = request.add_success()->mutable_request_put();
    put->set_key(entry.key);
    put->set_value(entry.value);
  }
  pb::TxnResponse response;
  const grpc::Status status =
      Call([&](grpc::ClientContext* context) { return kv_->Txn(context, request, &response); });
  *committed = status.ok() && response.succeeded();
  return status;
}

grpc::Status Store::AwaitChange(const Entry& entry, const grpc::ServerContext& caller) {
  const auto context = grpc::ClientContext::FromServerContext(caller);
  AddToken(context.get());
  const auto stream = watch_->Watch(context.get());

  // Starting right after the read leaves no gap in which a change could be missed.
  pb::WatchRequest request;
  request.mutable_create_request()->set_key(entry.key);
  request.mutable_create_request()->set_start_revision(entry.read_revision + 1);
  stream->Write(request);

  pb::WatchResponse response;
  while (stream->Read(&response)) {
    if (response.events().empty() && !response.canceled()) continue;
    context->TryCancel();
    stream->Finish();
    if (!response.canceled()) return grpc::Status::OK;
    return {grpc::UNAVAILABLE, "store: the watch was canceled: " + response.cancel_reason()};
  }
  return ToServiceStatus(stream->Finish());
}

grpc::Status Store::GrantLease(int64_t ttl_seconds, int64_t* lease) {
  pb::LeaseGrantRequest request;
  request.set_ttl(ttl_seconds);
  pb::LeaseGrantResponse response;
  const grpc::Status status = Call([&](grpc::ClientContext* context) {
    return lease_->LeaseGrant(context, request, &response);
  });
  if (status.ok()) *lease = response.id();
  return status;
}

grpc::Status Store::RenewLease(int64_t lease, bool* expired) {
  pb::LeaseKeepAliveRequest request;
  request.set_id(lease);
  return Call([&](grpc::ClientContext* context) {
    const auto stream = lease_->LeaseKeepAlive(context);
    stream->WriteLast(request, grpc::WriteOptions());
    pb::LeaseKeepAliveResponse response;
    *expired = stream->Read(&response) && response.ttl() <= 0;
    return stream->Finish();
  });
}

grpc::Status Store::RevokeLease(int64_t lease) {
  pb::LeaseRevokeRequest request;
  request.set_id(lease);
  pb::LeaseRevokeResponse response;
  return Call([&](grpc::ClientContext* context) {
    return lease_->LeaseRevoke(context, request, &response);
  });
}

grpc::Status Store::PutWithLease(const std::string& key, const std::string& value, int64_t lease) {
  pb::TxnRequest request;
  pb::Compare* const has_lease = request.add_compare();
  has_lease->set_key(key);
  has_lease->set_target(pb::Compare::LEASE);
  has_lease->set_result(pb::Compare::EQUAL);
  has_lease->set_lease(lease);

  pb::PutRequest* const put = request.add_failure()->mutable_request_put();
  put->set_key(key);
  put->set_value(value);
  put->set_lease(lease);
  pb::TxnResponse response;
  return Call([&](grpc::ClientContext* context) { return kv_->Txn(context, request, &response); });
}

grpc::Status Store::Call(const std::function<grpc::Status(grpc::ClientContext*)>& rpc) {
  const auto attempt = [&] {
    grpc::ClientContext context;
    SetDeadline(&context);
    AddToken(&context);
    ServerSpan::Propagate(&context);
    return rpc(&context);
  };
  grpc::Status status = attempt();

  // The etcd API reports a missing token, and one that predates a change of roles, as an invalid
  // argument.
  if (status.error_code() == grpc::UNAUTHENTICATED ||
      status.error_code() == grpc::INVALID_ARGUMENT) {
    status = LogIn();
    if (status.ok()) status = attempt();
  }
  return ToServiceStatus(status);
}

grpc::Status Store::LogIn() {
  pb::AuthenticateRequest request;
  request.set_name(user_);
  request.set_password(password_);
  pb::AuthenticateResponse response;
  grpc::ClientContext context;
  SetDeadline(&context);
  const grpc::Status status = auth_->Authenticate(&context, request, &response);
  if (!status.ok()) return status;

  const std::lock_guard lock(mutex_);
  token_ = response.token();
  return grpc::Status::OK;
}

void Store::AddToken(grpc::ClientContext* context) {
  const std::lock_guard lock(mutex_);
  if (!token_.empty()) context->AddMetadata("token", token_);
}

}  // namespace shop
