// Connects the production CallStateMachine to simulated clients and nodes. This file makes no
// decisions about retries. The injected bugs alter only the state machine's inputs and outputs.
#include <algorithm>
#include <functional>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/cluster/stages/cluster_stages.h"
#include "balancer/cluster/stages/method_rules.h"
#include "balancer/control/backend_monitor.h"
#include "balancer/failover/call_result.h"
#include "common/etcd/metadata.h"
#include "common/etcd/methods.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/outcome.h"
#include "services/api/wire/error_table.h"
#include "tests/sim/clients/balancer.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

etcd::Method MethodOf(const Operation& operation) {
  const auto* write = std::get_if<WriteOperation>(&operation.body);
  if (write == nullptr) return etcd::Method::kRange;
  if (std::holds_alternative<kv::PutRequest>(write->request)) return etcd::Method::kPut;
  if (std::holds_alternative<kv::TxnRequest>(write->request)) return etcd::Method::kTxn;
  if (std::holds_alternative<kv::CompactRequest>(write->request)) return etcd::Method::kCompact;
  return etcd::Method::kDeleteRange;
}

// Returns the status that a node's API layer sends for `reply`.
absl::Status StatusOfReply(const Reply& reply, bool is_in_session) {
  const group::Failure failure = std::visit([](const auto& r) { return r.failure; }, reply);
  if (failure != group::Failure::kNone) return api::ToStatus(failure);
  if (OutcomeOf(reply) == Outcome::kRejected) {
    return rpc::WithOutcome(absl::UnavailableError("the node is behind"), rpc::Reason::kLagging,
                            rpc::Execution::kNotExecuted);
  }
  if (const auto* read = std::get_if<ReadReply>(&reply)) return api::ToStatus(read->error);
  return api::WriteError(std::get<WriteReply>(reply).result, is_in_session);
}

}  // namespace

// One call. It takes the place of the proxy's BackendCall and of that call's relay.
class Balancer::Call final : private balancer::CallStateMachine::Listener,
                             private balancer::SessionSource,
                             public balancer::CallStateMachine,
                             public std::enable_shared_from_this<Call> {
 public:
  // `done` is null if `operation_index` is kOpenSessionCall.
  Call(Balancer& host, size_t operation_index, etcd::Method method, const CallMetadata& metadata,
       ReplyCallback done)
      : CallStateMachine(&host.volatile_state_->context,
                         balancer::TraitsOf(&etcd::GetMethodInfo(method)), host.world_.loop.now()),
        host_(host),
        operation_index_(operation_index),
        metadata_(metadata),
        done_(std::move(done)) {
    balancer::SessionSource* const sessions = this;
    AddClusterStages(*this, &etcd::GetMethodInfo(method),
                     operation_index == kOpenSessionCall ? nullptr : sessions);
    set_listener(this);
  }

  // Ends the attempt if its node has died, unless a stall hides that the connection has closed.
  void CloseStreamIfBroken() {
    if (!is_open() || host_.links_[node_index_].stalled_until > Now()) return;
    if (node().running() && node().boot_id() == node_boot_id_) return;
    if (!retry_state().rules().idempotent) Hit(CoveragePoint::kLostWriteNotRetried);
    const uint64_t attempts = attempt_count();
    OnStreamClosed({.connection_lost = true, .closed_by_peer = true});
    if (!is_write() && attempt_count() > attempts) Hit(CoveragePoint::kLostReadRetried);
  }

  // Breaks the client's connection.
  void Abort() {
    if (done_) done_(ReplyWith(Outcome::kAmbiguous));
  }

  // Ends the wait for a session.
  void OnSlot(std::optional<balancer::SessionPool::Slot> slot) {
    if (session_waiter_ != nullptr)
      std::exchange(session_waiter_, nullptr)->OnSlot(std::move(slot));
  }

  OutgoingBody& request_body() override { return request_body_; }
  const OutgoingBody& request_body() const override { return request_body_; }

 private:
  // CallStateMachine implementation.
  MonotonicTime Now() const override { return host_.world_.loop.now(); }

  void StartTimer(absl::Duration delay) override {
    host_.process_.After(
        std::max(delay, absl::ZeroDuration()), [weak_call = weak_from_this(), id = timer_id_] {
          const std::shared_ptr<Call> call = weak_call.lock();
          if (call == nullptr || call->timer_id_ != id) return;
          const CoveragePoint point =
              call->is_open() ? CoveragePoint::kCallMoved : CoveragePoint::kCallWaited;
          const uint64_t attempts = call->attempt_count();
          call->OnTimer();
          if (call->attempt_count() > attempts) call->Hit(point);
        });
  }

  void StopTimer() override { ++timer_id_; }

  void Connect() override {
    node_index_ = host_.NodeIndexOf(route().backend->address);
    node_boot_id_ = node().boot_id();
    host_.CheckBackendRecentlyAlive(node_index_);
    if (node().HasJoined()) return OnConnected();
    CurrentStream().SendToBalancer([](Call& call) {
      const uint64_t attempts = call.attempt_count();
      call.OnConnectFailed(/*unreachable=*/true, "connection refused");
      if (call.attempt_count() > attempts) call.Hit(CoveragePoint::kUnprocessedCallRetried);
    });
  }

  bool SendRequest() override {
    const balancer::View& view = *route().view;
    is_routed_to_stale_leader_ = is_write() && view.leader_index &&
                                 route().backend == &view.backends[*view.leader_index] &&
                                 node().Status()->role != paxos::Role::kLeader;
    if (is_routed_to_stale_leader_) Hit(CoveragePoint::kWriteRoutedToStaleLeader);
    if (operation_index_ == kOpenSessionCall)
      secret_ = static_cast<int64_t>(host_.random_.Next() >> 1);
    const Request request{
        .stream = CurrentStream(),
        .operation_index = operation_index_,
        .token_expiry = metadata_.token_expiry,
        .secret = secret_,
        .session = etcd::ParseSessionWrite(request_headers().Get(etcd::kSessionKey))};
    Link& link = host_.links_[node_index_];
    host_.world_.loop.After(host_.DrawDeliveryDelay(link.stalled_until, link.last_request_arrival),
                            [request, &target = node(), boot_id = node_boot_id_] {
                              if (!target.HasJoined() || target.boot_id() != boot_id) return;
                              target.After(absl::ZeroDuration(),
                                           [request, &target] { Serve(request, target); });
                            });
    return true;
  }

  void ReleaseStream(State, std::optional<uint32_t>) override { ++stream_id_; }

  // Every response consists of one block of headers. Its message is passed in `reply_`.
  void OnResponseData(absl::string_view) override {}
  void OnResponseEnd(HeaderList&&) override {}

  // SessionSource implementation.
  void Acquire(balancer::SessionStage& waiter) override {
    session_waiter_ = &waiter;
    host_.AcquireSessionSlot(operation_index_);
  }
  void Cancel(balancer::SessionStage&) override { session_waiter_ = nullptr; }
  void OnSessionExpired(balancer::SessionStage&) override {
    Hit(CoveragePoint::kSessionExpired);
    has_lost_session_ = true;
  }

  // CallStateMachine::Listener implementation.
  bool CanRetry() const override { return true; }
  void PrepareRetry() override { has_lost_session_ = false; }

  // Like etcd's clients, the client takes every error except UNAVAILABLE for a rejection.
  void OnResponseHeaders(HeaderList&& headers, bool) override {
    if (OutcomeOf(reply_) == Outcome::kOk) return Finish(std::move(reply_));
    FinishWithError(balancer::FindStatusCode(headers) == absl::StatusCode::kUnavailable &&
                    balancer::FindOutcome(headers)->execution == rpc::Execution::kUnknown);
  }

  void OnBackendDone(const balancer::CallFailure*) override {
    if (route().backend == nullptr && route().view != nullptr)
      Hit(CoveragePoint::kNoBackendAvailable);
    if (operation_index_ == kOpenSessionCall)
      return host_.world_.verdict.Fail("B3: a balancer stopped trying to open a session");
    if (has_lost_session_ && may_have_executed() && host_.IsInjected(Bug::kRenewEvictedSession))
      return host_.StartCall(operation_index_, done_, metadata_);
    FinishWithError(may_have_executed());
  }

  // The node's end of an attempt. It may outlive the attempt, the call and the balancer's process.
  struct Stream {
    // Runs `event` when it reaches the balancer, unless the attempt has ended by then.
    void SendToBalancer(std::function<void(Call&)> event) const {
      if (!host.running()) return;
      Link& link = host.links_[node_index];
      host.process_.After(host.DrawDeliveryDelay(link.stalled_until, link.last_response_arrival),
                          [*this, event = std::move(event)] {
                            const std::shared_ptr<Call> live_call = call.lock();
                            if (live_call != nullptr && live_call->stream_id_ == id)
                              event(*live_call);
                          });
    }

    Balancer& host;
    std::weak_ptr<Call> call;
    size_t node_index;
    uint64_t id;
  };

  struct Request {
    Stream stream;
    size_t operation_index;
    MonotonicTime token_expiry;
    int64_t secret;
    std::optional<kv::SessionWrite> session;
  };

  // Takes the place of the node's API layer.
  static void Serve(const Request& request, Node& target) {
    Balancer& host = request.stream.host;
    if (host.world_.loop.now() >= request.token_expiry) {
      return request.stream.SendToBalancer([](Call& call) {
        if (call.is_write() && call.retry_state().maybe_executed())
          call.Hit(CoveragePoint::kTokenExpiredBetweenAttempts);
        call.OnResponse(absl::UnauthenticatedError("invalid auth token"),
                        call.ReplyWith(Outcome::kRejected));
      });
    }
    const ReplyCallback done = [request](Reply&& reply) {
      const absl::Status status = StatusOfReply(reply, request.session.has_value());
      request.stream.SendToBalancer([status, reply = std::move(reply)](Call& call) mutable {
        call.OnResponse(status, std::move(reply));
      });
    };
    if (request.operation_index == kOpenSessionCall) {
      target.Write({kv::OpenSessionRequest{request.secret}, {}}, done);
    } else {
      Deliver(target, host.history_, request.operation_index, done, request.session);
    }
  }

  void OnResponse(const absl::Status& status, Reply reply) {
    reply_ = std::move(reply);
    HeaderList headers;
    headers.Add("grpc-status", absl::StrCat(status.raw_code()));
    if (!status.ok()) {
      rpc::Outcome outcome = rpc::OutcomeOf(status);
      if (outcome.is_stored && retry_state().maybe_executed())
        Hit(CoveragePoint::kStoredErrorReturned);
      if (absl::IsUnauthenticated(status) && host_.IsInjected(Bug::kForwardRejectedRetry))
        outcome.is_stored = true;
      headers.Add(rpc::kOutcomeKey, rpc::FormatOutcome(outcome));
    } else if (is_routed_to_stale_leader_) {
      Hit(CoveragePoint::kWriteForwardedByStaleLeader);
    }
    OnStreamHeaders(std::move(headers), /*end_stream=*/true);
  }

  void FinishWithError(bool is_outcome_unknown) {
    if (host_.IsInjected(Bug::kReportUnknownAsNotExecuted)) is_outcome_unknown = false;
    Finish(ReplyWith(is_outcome_unknown ? Outcome::kAmbiguous : Outcome::kRejected));
  }

  // Removes the call from the balancer. Whoever delivers an event must hold a reference to the
  // call.
  void Finish(Reply reply) {
    host_.volatile_state_->calls.erase(operation_index_);
    host_.volatile_state_->calls_awaiting_session.erase(operation_index_);
    if (done_) return done_(std::move(reply));
    host_.OnSessionOpened(std::get<WriteReply>(reply), secret_);
  }

  Reply ReplyWith(Outcome outcome) const {
    if (operation_index_ == kOpenSessionCall) return WriteReply{outcome, {}};
    return EmptyReply(host_.history_[operation_index_], outcome);
  }
  Stream CurrentStream() { return {host_, weak_from_this(), node_index_, stream_id_}; }
  Node& node() const { return *host_.nodes_[node_index_]; }
  void Hit(CoveragePoint point) { host_.world_.coverage.Hit(point); }

  Balancer& host_;
  const size_t operation_index_;
  const CallMetadata metadata_;
  const ReplyCallback done_;
  OutgoingBody request_body_;
  balancer::SessionStage* session_waiter_ = nullptr;
  uint64_t timer_id_ = 0;  // Incremented to cancel the timer.

  // The current attempt.
  uint64_t stream_id_ = 0;  // Incremented to discard the events of the attempt.
  size_t node_index_ = 0;
  uint64_t node_boot_id_ = 0;
  int64_t secret_ = 0;  // Set only for kOpenSessionCall.
  bool is_routed_to_stale_leader_ = false;
  bool has_lost_session_ = false;
  Reply reply_;
};

void Balancer::StartCall(size_t operation_index, ReplyCallback done, const CallMetadata& metadata) {
  const Operation& operation = history_[operation_index];
  const etcd::MethodInfo& info = etcd::GetMethodInfo(MethodOf(operation));
  HeaderList headers;
  headers.Add(":path", info.path);
  if (metadata.timeout != absl::InfiniteDuration())
    headers.Add("grpc-timeout", FormatGrpcTimeout(metadata.timeout));
  const auto* const write = std::get_if<WriteOperation>(&operation.body);
  if (write != nullptr && !write->request_id.empty())
    headers.Add(etcd::kRequestIdKey, write->request_id);
  balancer::RetryRules rules = balancer::ChooseRetryRules(&info, headers, options_.max_wait);
  if (IsInjected(Bug::kReplayUnknownWrites)) rules.idempotent = true;
  // Every attempt of a Lock call gets a new sequence number.
  const etcd::Method method =
      write != nullptr && IsInjected(Bug::kRetryUnderNewId) ? etcd::Method::kLock : info.method;
  const auto call =
      std::make_shared<Call>(*this, operation_index, method, metadata, std::move(done));
  volatile_state_->calls[operation_index] = call;
  call->request_headers() = std::move(headers);
  call->set_rules(rules);
  call->Start();
}

// The real balancer keeps opening a session that no write waits for, and relies on the node's
// request timeout. That timeout is very long during the liveness checks, so the call ends here.
void Balancer::Cancel(size_t operation_index) {
  if (!running()) return;
  VolatileState& state = *volatile_state_;
  state.calls.erase(operation_index);
  state.calls_awaiting_session.erase(operation_index);
  if (state.calls_awaiting_session.empty()) state.calls.erase(kOpenSessionCall);
}

// Takes the place of the proxy's SessionBroker. All simulated clients are the same user.
void Balancer::AcquireSessionSlot(size_t operation_index) {
  VolatileState& state = *volatile_state_;
  if (auto slot = state.sessions.Acquire(); slot || !options_.use_sessions)
    return state.calls.at(operation_index)->OnSlot(std::move(slot));
  state.calls_awaiting_session.insert(operation_index);
  if (state.calls.contains(kOpenSessionCall)) return;
  const auto call = std::make_shared<Call>(*this, kOpenSessionCall, etcd::Method::kOpenSession,
                                           CallMetadata(), nullptr);
  state.calls[kOpenSessionCall] = call;
  call->request_headers().Add(":path", etcd::GetMethodInfo(etcd::Method::kOpenSession).path);
  call->set_rules(
      {.idempotent = true, .may_crash_backend = false, .max_wait = absl::InfiniteDuration()});
  call->Start();
}

void Balancer::OnSessionOpened(const WriteReply& reply, int64_t secret) {
  VolatileState& state = *volatile_state_;
  const auto* const response = std::get_if<kv::OpenSessionResponse>(&reply.result.response);
  if (response != nullptr) state.sessions.AddSession(response->id, secret);
  for (const size_t operation_index : std::exchange(state.calls_awaiting_session, {})) {
    const std::shared_ptr<Call> call = state.calls.at(operation_index);
    if (response != nullptr) {
      AcquireSessionSlot(operation_index);
    } else {
      call->OnSlot(std::nullopt);
    }
  }
}

void Balancer::NotifyCallsOfView() {
  for (const auto& [operation_index, call] : volatile_state_->calls) call->OnViewChanged();
}

void Balancer::CloseBrokenStreams() {
  const auto calls = volatile_state_->calls;  // A call that fails removes itself from the original.
  for (const auto& [operation_index, call] : calls) call->CloseStreamIfBroken();
}

void Balancer::AbortCalls() {
  for (const auto& [operation_index, call] : volatile_state_->calls) call->Abort();
}

// Checks rule B2: a balancer must not send calls to a node that has been down for a long time
// (docs/internals/protocol.md, "Failure detection in the balancer"). A dead node can briefly look
// alive, because a cluster view that it sent earlier may still arrive. Downtime is therefore
// measured from the node's death or from the arrival of its last view, whichever is later.
void Balancer::CheckBackendRecentlyAlive(size_t node_index) {
  const absl::Duration downtime = world_.loop.now() - volatile_state_->last_alive_times[node_index];
  if (downtime > balancer::BackendMonitorOptions().idle_timeout + kTickInterval) {
    world_.verdict.Fail(Concat("B2: a balancer sent a call to node ", node_index + 1,
                               ", which has been down for ", absl::FormatDuration(downtime)));
  }
}

}  // namespace synod::sim
