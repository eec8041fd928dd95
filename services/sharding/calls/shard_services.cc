#include "services/sharding/calls/shard_services.h"

#include <algorithm>
#include <memory>
#include <string>
#include <utility>

#include "common/etcd/metadata.h"
#include "common/grpc/outcome.h"
#include "common/limits/request_size.h"
#include "services/api/call/call.h"
#include "services/api/call/call_audit.h"
#include "services/api/wire/error_table.h"
#include "services/replication/interface/sharding.h"

namespace synod::sharding {
namespace {

using cluster::Sharding;

constexpr size_t kMaxAnonymousShardRequestBytes = 64 << 10;
constexpr absl::Duration kMaxShardCallDuration = absl::Minutes(10);

absl::Status ShardingDisabledError() {
  return absl::UnimplementedError("synod: this member does not support sharding");
}

// Checks that the client is an administrator, and runs `kOperation`, a method of cluster::Sharding.
template <class Request, class Response, auto kOperation>
void RunOperation(api::Call& call, const Request& request) {
  const auto respond = [&call](const absl::StatusOr<Response>& result) {
    if (result.ok()) return call.Complete(*result, call.backend().View()->revision());
    // Mark the failure of another shard, so that a balancer does not count it against this node.
    call.Fail(absl::IsUnavailable(result.status())
                  ? rpc::WithOutcome(result.status(), rpc::Reason::kOther, rpc::Execution::kUnknown)
                  : result.status());
  };
  call.Authorize({.access = api::AdminAccess()}, [&call, &request, respond] {
    Sharding* const sharding = call.backend().sharding();
    if (sharding == nullptr) return call.Fail(ShardingDisabledError());
    (sharding->*kOperation)(request, call.deadline().value(), respond);
  });
}

template <class Request, auto kOperation>
constexpr auto kChangeMap = RunOperation<Request, shardpb::ShardMap, kOperation>;

void AuditAddShard(const shardpb::AddShardRequest& request, api::AuditDetails& details) {
  details.Add("shard", request.name());
  details.AddUrls("endpoints", request.endpoints());
}

void AuditRemoveShard(const shardpb::RemoveShardRequest& request, api::AuditDetails& details) {
  details.Add("shard", request.name());
  details.AddFlag("discard_data", request.discard_data());
}

void AuditStartMove(const shardpb::MoveRequest& request, api::AuditDetails& details) {
  details.Add("prefix", request.prefix());
  details.Add("shard", request.destination());
  details.AddFlag("force", request.force());
}

void AuditAbortMove(const shardpb::AbortMoveRequest& request, api::AuditDetails& details) {
  details.Add("prefix", request.prefix());
}

// A call from another shard. It is not an AdmittedCall, because the caller is not a user.
class ShardPeerCall final : public GrpcCall {
 public:
  // `is_authenticated` only selects the limits. Sharding::Serve() decides what the caller may do.
  ShardPeerCall(const GrpcCallArgs& args, api::CallEnvironment* environment,
                cluster::ShardCredentials credentials, bool is_authenticated)
      : GrpcCall(args),
        environment_(*environment),
        credentials_(std::move(credentials)),
        is_authenticated_(is_authenticated),
        deadline_(environment, std::min(timeout(), kMaxShardCallDuration)),
        anonymous_reservation_(&environment->anonymous_stream_budget, client()) {}

 private:
  enum class State : uint8_t { kAwaitingRequest, kAwaitingHalfClose, kServing };

  bool AwaitsWholeRequest() const override { return true; }
  // Raises the limit on decoding overhead, because the estimate for a page of tiny keys is many
  // times the page's size.
  size_t MaxDecodingOverhead() const override { return 2 * max_message_bytes(); }

  void OnStart() override {
    const bool is_forwarded = Metadata(etcd::kForwardedKey).data() != nullptr;
    if (is_forwarded) {
      return AbortWithStatus(absl::UnimplementedError(
          "synod: shards cannot be called through a balancer; use the client URLs of the members"));
    }
    if (is_authenticated_) return;
    SetMaxMessageBytes(kMaxAnonymousShardRequestBytes);
    if (anonymous_reservation_.Resize(1)) return;
    RecordLimit(Limit::kStreams);
    AbortWithStatus(api::ToStatus(group::Failure::kOverloaded));
  }

  void OnMessage(absl::string_view bytes) override {
    if (state_ != State::kAwaitingRequest) return RejectMessageCount();
    if (const auto decoded = Decode(bytes, request_); !decoded.ok())
      return AbortWithStatus(decoded.status());
    if (!paused()) state_ = State::kAwaitingHalfClose;
  }

  void OnHalfClose() override {
    if (state_ != State::kAwaitingHalfClose) return RejectMessageCount();
    Sharding* const sharding = environment_.backend->sharding();
    if (sharding == nullptr) return AbortWithStatus(ShardingDisabledError());
    state_ = State::kServing;
    deadline_.Reset();
    is_join_ = request_.has_join();
    sharding->Serve(credentials_, std::move(request_),
                    is_authenticated_ ? deadline_.client_deadline() : deadline_.value(),
                    std::bind_front(&ShardPeerCall::OnResult, this));
  }

  void OnCancel() override {
    if (state_ != State::kServing) Finish(absl::CancelledError());
  }

  void RejectMessageCount() {
    AbortWithStatus(absl::InvalidArgumentError("synod: the request must have exactly one message"));
  }

  void OnResult(const absl::StatusOr<shardpb::Response>& result) {
    Logger* const logger = environment_.options.logger;
    if (logger != nullptr && (is_join_ || absl::IsUnauthenticated(result.status()))) {
      logger->Audit({.action = is_join_ ? "ShardJoin" : "ShardCall",
                     .outcome = api::CallAuditOutcome(result.status(), /*started=*/is_join_),
                     .is_authentication = !result.ok(),
                     .client = connection().host(),
                     .error = std::string(result.status().message())});
    }
    Finish(result.status(), {}, result.ok() ? GrpcFrame(*result) : std::string());
  }

  api::CallEnvironment& environment_;
  const cluster::ShardCredentials credentials_;
  const bool is_authenticated_;
  api::CallDeadline deadline_;
  MemoryShare anonymous_reservation_;
  shardpb::Request request_;
  State state_ = State::kAwaitingRequest;
  bool is_join_ = false;
};

}  // namespace

ShardServices::ShardServices(api::CallEnvironment* environment)
    : environment_(*environment),
      sharding_(environment->backend->sharding()),
      request_budget_(2 * kMaxShardMessageBytes),
      limits_{.max_message_bytes = kMaxShardMessageBytes,
              .request_budget = &request_budget_,
              .out_of_memory_error = absl::UnavailableError("synod: too many calls from shards"),
              .shutdown_error = api::ToStatus(group::Failure::kStopped)} {}

void ShardServices::Register(const api::CallRegistry& calls) {
  using enum etcd::Method;
  calls.Add(kAddShard, kChangeMap<shardpb::AddShardRequest, &Sharding::AddShard>,
            {.audit = AuditAddShard});
  calls.Add(kRemoveShard, kChangeMap<shardpb::RemoveShardRequest, &Sharding::RemoveShard>,
            {.audit = AuditRemoveShard});
  calls.Add(kStartMove, kChangeMap<shardpb::MoveRequest, &Sharding::StartMove>,
            {.audit = AuditStartMove});
  calls.Add(kAbortMove, kChangeMap<shardpb::AbortMoveRequest, &Sharding::AbortMove>,
            {.audit = AuditAbortMove});
  calls.Add(
      kCheckMove,
      RunOperation<shardpb::CheckMoveRequest, shardpb::CheckMoveResponse, &Sharding::CheckMove>);
  calls.Add(
      kListShards,
      RunOperation<shardpb::ListShardsRequest, shardpb::ListShardsResponse, &Sharding::ListShards>);
  calls.methods[etcd::GetMethodInfo(kShardPeerCall).path] = [this](const GrpcCallArgs& args) {
    cluster::ShardCredentials credentials{std::string(args.headers.Get(etcd::kShardCallerKey)),
                                          std::string(args.headers.Get(etcd::kShardSecretKey))};
    const bool is_authenticated = sharding_ != nullptr && sharding_->Authenticate(credentials);
    return std::make_unique<ShardPeerCall>(
        GrpcCallArgs{args.headers, args.connection, is_authenticated ? limits_ : args.limits},
        &environment_, std::move(credentials), is_authenticated);
  };
}

}  // namespace synod::sharding
