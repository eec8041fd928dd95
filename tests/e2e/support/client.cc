#include "tests/e2e/support/client.h"

#include "absl/time/clock.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {

std::shared_ptr<grpc::Channel> OpenChannel(const Endpoint& endpoint) {
  grpc::ChannelArguments arguments;
  // Use a dedicated connection, and reconnect quickly after the server restarts.
  arguments.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
  arguments.SetInt(GRPC_ARG_INITIAL_RECONNECT_BACKOFF_MS, 50);
  arguments.SetInt(GRPC_ARG_MAX_RECONNECT_BACKOFF_MS, 200);
  arguments.SetInt(GRPC_ARG_ENABLE_RETRIES, 0);
  arguments.SetMaxReceiveMessageSize(-1);
  const Credentials& files = endpoint.credentials;
  const auto credentials = files.ca_file.empty()
                               ? grpc::InsecureChannelCredentials()
                               : grpc::SslCredentials({testing::ReadFile(files.ca_file),
                                                       testing::ReadFile(files.key_file),
                                                       testing::ReadFile(files.cert_file)});
  return grpc::CreateCustomChannel(endpoint.address, credentials, arguments);
}

namespace {

// wait_for_ready is required for fast reconnection. gRPC's synchronous client actively reconnects
// only while a call is waiting. Otherwise, the client polls the connection only every five seconds.
void ConfigureContext(grpc::ClientContext& context, absl::Time deadline) {
  context.set_wait_for_ready(true);
  context.set_deadline(absl::ToChronoTime(deadline));
}

std::string PrefixRangeEnd(std::string prefix) {
  while (!prefix.empty() && prefix.back() == '\xff') prefix.pop_back();
  if (prefix.empty()) return std::string(1, '\0');
  ++prefix.back();
  return prefix;
}

}  // namespace

Client::Client(const Endpoint& endpoint)
    : credentials_(endpoint.credentials),
      shard_(endpoint.shard),
      channel_(OpenChannel(endpoint)),
      stubs_(channel_, channel_, channel_, channel_, channel_, channel_, channel_) {}

grpc::Status Client::GetToken(absl::Time deadline, std::string* token) {
  absl::MutexLock lock(&mutex_);
  if (token_.empty()) {
    grpc::ClientContext context;
    ConfigureContext(context, deadline);
    etcdserverpb::AuthenticateRequest request;
    request.set_name(credentials_.user);
    request.set_password(credentials_.password);
    etcdserverpb::AuthenticateResponse response;
    const grpc::Status status =
        std::get<etcdserverpb::Auth::Stub>(stubs_).Authenticate(&context, request, &response);
    if (!status.ok()) return status;
    token_ = response.token();
  }
  *token = token_;
  return grpc::Status::OK;
}

void Client::ClearToken() {
  absl::MutexLock lock(&mutex_);
  token_.clear();
}

grpc::Status Client::RunWithContext(const CallOptions& options,
                                    absl::FunctionRef<grpc::Status(grpc::ClientContext&)> call) {
  const absl::Time deadline = absl::Now() + options.timeout;
  while (true) {
    grpc::Status status = RunOnce(options, deadline, call);
    if (status.error_code() != grpc::StatusCode::UNAUTHENTICATED || credentials_.user.empty())
      return status;
    ClearToken();
  }
}

grpc::Status Client::RunOnce(const CallOptions& options, absl::Time deadline,
                             absl::FunctionRef<grpc::Status(grpc::ClientContext&)> call) {
  if (options.outcome != nullptr) options.outcome->clear();
  grpc::ClientContext context;
  ConfigureContext(context, deadline);
  if (!options.request_id.empty()) context.AddMetadata("synod-request-id", options.request_id);
  if (!shard_.empty()) context.AddMetadata("synod-shard", shard_);
  if (!credentials_.user.empty()) {
    std::string token;
    if (grpc::Status status = GetToken(deadline, &token); !status.ok()) return status;
    context.AddMetadata("token", token);
  }
  grpc::Status status = call(context);
  if (options.outcome != nullptr) {
    const auto& trailers = context.GetServerTrailingMetadata();
    const auto trailer = trailers.find("synod-outcome");
    if (trailer != trailers.end())
      options.outcome->assign(trailer->second.data(), trailer->second.size());
  }
  return status;
}

grpc::Status Client::Put(const std::string& key, const std::string& value, absl::Duration timeout,
                         const std::string& request_id) {
  etcdserverpb::PutRequest request;
  request.set_key(key);
  request.set_value(value);
  return Call(&etcdserverpb::KV::Stub::Put, request, {timeout, request_id});
}

grpc::Status Client::Get(const std::string& key, Read read_mode, absl::Duration timeout,
                         etcdserverpb::RangeResponse* response) {
  etcdserverpb::RangeRequest request;
  request.set_key(key);
  request.set_serializable(read_mode == Read::kSerializable);
  return Call(&etcdserverpb::KV::Stub::Range, request, {timeout}, response);
}

grpc::Status Client::List(const std::string& prefix, Read read_mode, absl::Duration timeout,
                          etcdserverpb::RangeResponse* response) {
  etcdserverpb::RangeRequest request;
  request.set_key(prefix);
  request.set_range_end(PrefixRangeEnd(prefix));
  request.set_serializable(read_mode == Read::kSerializable);
  return Call(&etcdserverpb::KV::Stub::Range, request, {timeout}, response);
}

grpc::Status Client::Txn(const etcdserverpb::TxnRequest& request, absl::Duration timeout,
                         etcdserverpb::TxnResponse* response) {
  return Call(&etcdserverpb::KV::Stub::Txn, request, {timeout}, response);
}

grpc::Status Client::Watch(
    const std::string& prefix, int64_t revision, absl::Duration timeout,
    absl::FunctionRef<bool(const etcdserverpb::WatchResponse&)> on_response) {
  etcdserverpb::WatchRequest request;
  request.mutable_create_request()->set_key(prefix);
  request.mutable_create_request()->set_range_end(PrefixRangeEnd(prefix));
  request.mutable_create_request()->set_start_revision(revision);
  return RunWithContext({timeout}, [&](grpc::ClientContext& context) {
    const auto stream = std::get<etcdserverpb::Watch::Stub>(stubs_).Watch(&context);
    stream->Write(request);
    bool keep_watching = true;
    for (etcdserverpb::WatchResponse response; stream->Read(&response);) {
      // The server reports a rejected auth token by canceling the watch rather than by failing the
      // stream.
      if (response.canceled()) ClearToken();
      keep_watching = keep_watching && on_response(response);
      if (!keep_watching) context.TryCancel();
    }
    return stream->Finish();
  });
}

grpc::Status Client::LeaseKeepAlive(int64_t id, absl::Duration timeout, int64_t* ttl) {
  etcdserverpb::LeaseKeepAliveRequest request;
  request.set_id(id);
  return RunWithContext({timeout}, [&](grpc::ClientContext& context) {
    const auto stream = std::get<etcdserverpb::Lease::Stub>(stubs_).LeaseKeepAlive(&context);
    stream->Write(request);
    etcdserverpb::LeaseKeepAliveResponse response;
    if (!stream->Read(&response)) {
      const grpc::Status status = stream->Finish();
      return status.ok() ? grpc::Status(grpc::StatusCode::UNKNOWN, "no response") : status;
    }
    *ttl = response.ttl();
    stream->WritesDone();
    stream->Finish();
    return grpc::Status::OK;
  });
}

grpc::Status Client::LeaseGrant(int64_t id, int64_t ttl, absl::Duration timeout) {
  etcdserverpb::LeaseGrantRequest request;
  request.set_id(id);
  request.set_ttl(ttl);
  return Call(&etcdserverpb::Lease::Stub::LeaseGrant, request, {timeout});
}

grpc::Status Client::LeaseRevoke(int64_t id, absl::Duration timeout) {
  etcdserverpb::LeaseRevokeRequest request;
  request.set_id(id);
  return Call(&etcdserverpb::Lease::Stub::LeaseRevoke, request, {timeout});
}

grpc::Status Client::MemberAdd(const std::string& peer_url, absl::Duration timeout,
                               etcdserverpb::MemberAddResponse* response) {
  etcdserverpb::MemberAddRequest request;
  request.add_peerurls(peer_url);
  return Call(&etcdserverpb::Cluster::Stub::MemberAdd, request, {timeout}, response);
}

grpc::Status Client::MemberRemove(uint64_t id, absl::Duration timeout) {
  etcdserverpb::MemberRemoveRequest request;
  request.set_id(id);
  return Call(&etcdserverpb::Cluster::Stub::MemberRemove, request, {timeout});
}

grpc::Status Client::MemberList(absl::Duration timeout,
                                etcdserverpb::MemberListResponse* response) {
  etcdserverpb::MemberListRequest request;
  request.set_linearizable(true);
  return Call(&etcdserverpb::Cluster::Stub::MemberList, request, {timeout}, response);
}

grpc::Status Client::MemberStatus(absl::Duration timeout, etcdserverpb::StatusResponse* response) {
  return Call(&etcdserverpb::Maintenance::Stub::Status, etcdserverpb::StatusRequest(), {timeout},
              response);
}

grpc::Status Client::Compact(int64_t revision, absl::Duration timeout) {
  etcdserverpb::CompactionRequest request;
  request.set_revision(revision);
  return Call(&etcdserverpb::KV::Stub::Compact, request, {timeout});
}

grpc::Status Client::Snapshot(absl::Duration timeout, std::string* bytes) {
  return RunWithContext({timeout}, [&](grpc::ClientContext& context) {
    const auto stream = std::get<etcdserverpb::Maintenance::Stub>(stubs_).Snapshot(
        &context, etcdserverpb::SnapshotRequest());
    for (etcdserverpb::SnapshotResponse response; stream->Read(&response);)
      *bytes += response.blob();
    return stream->Finish();
  });
}

grpc::Status Client::Defragment(absl::Duration timeout) {
  return Call(&etcdserverpb::Maintenance::Stub::Defragment, etcdserverpb::DefragmentRequest(),
              {timeout});
}

grpc::Status Client::Alarm(etcdserverpb::AlarmRequest::AlarmAction action, uint64_t member,
                           etcdserverpb::AlarmType type, absl::Duration timeout,
                           etcdserverpb::AlarmResponse* response) {
  etcdserverpb::AlarmRequest request;
  request.set_action(action);
  request.set_memberid(member);
  request.set_alarm(type);
  return Call(&etcdserverpb::Maintenance::Stub::Alarm, request, {timeout}, response);
}

grpc::Status RepeatIfUnsent(absl::FunctionRef<grpc::Status()> call) {
  const grpc::Status status = call();
  return status.error_message() == "GOAWAY received" ? call() : status;
}

}  // namespace synod::e2e
