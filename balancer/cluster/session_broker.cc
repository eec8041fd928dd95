#include "balancer/cluster/session_broker.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/cluster/requests/internal_call.h"
#include "balancer/proxy/worker.h"
#include "common/etcd/metadata.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/message_reader.h"
#include "synod/cluster/v1/cluster.pb.h"

namespace synod::balancer {
namespace {

// When a cache exceeds its limit, it is cleared.
constexpr size_t kMaxUserCacheBytes = 4 << 20;
constexpr size_t kBytesPerCachedUser = 80;
constexpr size_t kMaxUsersWithSessions = 4096;

// A withdrawal must outlast the outage that made its Lock or Campaign call fail.
constexpr absl::Duration kMaxWithdrawalWait = absl::Minutes(5);
// A worker may have one pending withdrawal for each such amount of its buffer memory.
constexpr size_t kBufferBytesPerWithdrawal = 128 << 10;

// Returns the token that a node would use, or a null view if there is none.
absl::string_view FindToken(const HeaderList& headers) {
  absl::string_view token = headers.Get(etcd::kTokenKey);
  if (token.data() == nullptr && etcd::IsGatewayPath(headers.Get(":path")))
    token = headers.Get("grpc-metadata-token");
  return token.data() != nullptr ? token : headers.Get(etcd::kAuthorizationKey);
}

// Returns a string that identifies the credentials of a request. It is empty if there are none.
std::string CredentialsOf(const HeaderList& headers) {
  if (const absl::string_view token = FindToken(headers); token.data() != nullptr)
    return absl::StrCat("token:", token);
  const absl::string_view name = headers.Get(etcd::kForwardedNameKey);
  return name.empty() ? std::string() : absl::StrCat("certificate:", name);
}

// Returns the headers for a call to `method` on behalf of the sender of `original`.
HeaderList MakeBrokerRequestHeaders(const etcd::MethodInfo& method, const HeaderList& original) {
  HeaderList headers;
  const auto copy = [&](absl::string_view name) {
    if (original.Has(name)) headers.Add(name, original.Get(name));
  };
  headers.Add(":method", "POST");
  headers.Add(":path", method.path);
  for (const char* name :
       {":scheme", ":authority", "host", etcd::kForwardedKey, etcd::kForwardedNameKey, kClientKey})
    copy(name);
  headers.Add("content-type", "application/grpc");
  headers.Add("te", "trailers");
  if (const absl::string_view token = FindToken(original); token.data() != nullptr) {
    headers.Add(etcd::kTokenKey, token, /*never_index=*/true);
  }
  return headers;
}

}  // namespace

// A call to Identify or OpenSession, and the writes that are waiting for it. A withdrawal is a call
// to Txn that has no waiters.
struct SessionBroker::Request {
  // `original` holds the headers of the client's call. `message` has gRPC framing.
  Request(SessionBroker* broker, etcd::Method rpc, const HeaderList& original, std::string message)
      : method(rpc),
        credentials(CredentialsOf(original)),
        call(&broker->context_, MakeBrokerRequestHeaders(etcd::GetMethodInfo(rpc), original),
             std::move(message), is_withdrawal() ? kMaxWithdrawalWait : absl::InfiniteDuration(),
             [this, broker](const auto& response) { broker->OnRequestDone(*this, response); }) {}

  bool is_withdrawal() const { return method == etcd::Method::kTxn; }

  const etcd::Method method;
  const std::string credentials;
  bool is_long_lived = false;
  std::string key;      // In SessionBroker::requests_. Empty once the request is done.
  std::string subject;  // The credentials to identify, or the user who needs a session.
  std::list<Waiter*> waiters;
  InternalCall call;
};

SessionBroker::SessionBroker(PoolContext* context) : context_(*context) {}

SessionBroker::~SessionBroker() = default;

void SessionBroker::Acquire(Waiter* waiter) {
  const std::string credentials = CredentialsOf(waiter->call().request_headers());
  std::string user;
  if (!credentials.empty()) {
    const auto found = users_.find(credentials);
    if (found == users_.end()) return Await(waiter, etcd::Method::kIdentify, credentials);
    user = found->second;
  }
  if (pools_.size() > kMaxUsersWithSessions) pools_.clear();
  SessionPool& pool = pools_[user][waiter->is_long_lived()];
  std::optional<SessionPool::Slot> slot = pool.Acquire();
  if (!slot && pool.can_add_session()) return Await(waiter, etcd::Method::kOpenSession, user);
  waiter->OnSlot(std::move(slot));
}

void SessionBroker::Await(Waiter* waiter, etcd::Method method, const std::string& subject) {
  const std::string key =
      absl::StrCat(static_cast<int>(method), waiter->is_long_lived() ? "+" : "-", subject);
  std::unique_ptr<Request>& entry = requests_[key];
  const bool is_new = entry == nullptr;
  if (is_new) {
    entry = std::make_unique<Request>(this, method, waiter->call().request_headers(),
                                      std::string(kGrpcPrefixBytes, '\0'));  // An empty message.
  }
  Request& request = *entry;
  waits_[waiter] = {&request, request.waiters.insert(request.waiters.end(), waiter)};
  if (!is_new) return;
  request.key = key;
  request.subject = subject;
  request.is_long_lived = waiter->is_long_lived();
  request.call.Start();
}

// A request to open a session continues without waiters, so that clients with very short deadlines
// eventually get a session. The number of such requests is limited by the number of users.
void SessionBroker::Cancel(Waiter* waiter) {
  if (waits_.empty() || !waits_.contains(waiter)) return;
  const auto [request, position] = waits_.extract(waiter).mapped();
  request->waiters.erase(position);
  if (request->waiters.empty() && request->method == etcd::Method::kIdentify) Remove(*request);
}

void SessionBroker::ForgetUser(const HeaderList& headers) {
  users_.erase(CredentialsOf(headers));
}

void SessionBroker::SendWithdrawal(const CallStateMachine& call, const ClusterStages& stages,
                                   std::string txn) {
  const ProxyOptions& options = context_.worker.options;
  // The limit is per shard, so that an unavailable shard does not affect the locks of the others.
  const auto pending = std::ranges::count_if(requests_, [&call](const auto& entry) {
    return &entry.second->call.context() == &call.context();
  });
  if (static_cast<size_t>(pending) >= options.buffer_memory_bytes / kBufferBytesPerWithdrawal) {
    Logger::LimitReached(options.log, Limit::kLockWithdrawals);
    return;
  }
  auto owned =
      std::make_unique<Request>(this, etcd::Method::kTxn, call.request_headers(), std::move(txn));
  Request& request = *owned;
  request.key = absl::StrCat("withdrawal ", ++withdrawals_sent_);
  requests_[request.key] = std::move(owned);
  request.call.ContinueFrom(stages);
  request.call.Start();
}

void SessionBroker::CancelUnawaitedRequests() {
  std::vector<Request*> unawaited;
  for (const auto& [key, request] : requests_) {
    if (request->waiters.empty()) unawaited.push_back(request.get());
  }
  for (Request* request : unawaited) Remove(*request);
}

void SessionBroker::OnRequestDone(Request& request, const absl::StatusOr<std::string>& response) {
  Remove(request);
  if (request.is_withdrawal()) return;
  const bool succeeded = response.ok() && RecordResponse(request, *response);
  if (!succeeded) users_.erase(request.credentials);
  while (!request.waiters.empty()) {
    Waiter* const waiter = request.waiters.front();
    Cancel(waiter);
    // One expired token must not deprive the user's other writes of their session.
    const bool is_refused =
        !succeeded && CredentialsOf(waiter->call().request_headers()) == request.credentials;
    if (is_refused) {
      waiter->OnSlot(std::nullopt);
    } else {
      Acquire(waiter);
    }
  }
}

bool SessionBroker::RecordResponse(const Request& request, const std::string& response) {
  if (request.method == etcd::Method::kOpenSession) {
    cluster::v1::OpenSessionResponse session;
    if (!session.ParseFromString(response)) return false;
    pools_[request.subject][request.is_long_lived].AddSession(session.id(), session.secret());
    return true;
  }
  cluster::v1::IdentifyResponse identity;
  if (!identity.ParseFromString(response)) return false;
  if (users_bytes_ > kMaxUserCacheBytes) {
    users_.clear();
    users_bytes_ = 0;
  }
  users_bytes_ += kBytesPerCachedUser + request.subject.size() + identity.user().size();
  users_[request.subject] = identity.user();
  return true;
}

void SessionBroker::Remove(Request& request) {
  if (request.key.empty()) return;
  request.call.Cancel();
  if (finished_requests_.empty())
    context_.worker.loop.AddTimer(absl::ZeroDuration(), [this] { finished_requests_.clear(); });
  finished_requests_.push_back(
      std::move(requests_.extract(std::exchange(request.key, {})).mapped()));
}

}  // namespace synod::balancer
