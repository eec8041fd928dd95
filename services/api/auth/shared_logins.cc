#include "services/api/auth/shared_logins.h"

#include <atomic>
#include <iterator>
#include <utility>

#include "services/replication/interface/sharding.h"
#include "services/store/kv/metadata_reads.h"
#include "services/store/kv/shard/placement.h"

namespace synod::api {
namespace {

constexpr absl::Duration kLoginAnnouncementTimeout = absl::Seconds(5);
// While a shard is unreachable, a client waits this long to learn that its token has expired.
constexpr absl::Duration kLoginLookupTimeout = absl::Seconds(1);
constexpr absl::Duration kLoginLookupRetryDelay = absl::Seconds(5);
constexpr size_t kMaxLoginLookupsPerUser = 256;

}  // namespace

void SharedLogins::Announce(const shardpb::Login& login) {
  shardpb::Request request;
  *request.mutable_extend_login() = login;
  for (const std::string& shard : Neighbors()) {
    backend_.sharding()->Call(shard, request, backend_.Now() + kLoginAnnouncementTimeout,
                              [](const absl::StatusOr<shardpb::Response>&) {});
  }
}

void SharedLogins::LookUp(const shardpb::Login& login, std::function<void()> done) {
  if (!JoinLookup(login, std::move(done))) return;
  QueryShards(login, backend_.Now() + kLoginLookupTimeout, [self = shared_from_this(), login] {
    self->FinishLookup(login,
                       self->StoredExpiry(login).value_or(login.signed_expiry()) > login.now());
  });
}

void SharedLogins::LookUpTokenKey(std::function<void()> done) {
  const std::shared_ptr<const kv::ReadView> view = backend_.View();
  if (kv::IsRoot(view->shard_state())) return done();
  if (!JoinLookup({}, std::move(done))) return;
  backend_.sharding()->Align(
      {view->shard_state()->name()}, backend_.Now() + kLoginLookupTimeout,
      [self = shared_from_this()](const absl::StatusOr<kv::Revision>& revision) {
        self->FinishLookup({}, revision.ok());
      });
}

void SharedLogins::ServeExtension(const shardpb::Login& login, MonotonicTime deadline,
                                  cluster::ShardCallback<shardpb::Response> done) {
  if (StoredExpiry(login).value_or(login.signed_expiry()) >= login.expiry())
    return done(shardpb::Response());
  if (kv::IsRoot(backend_.View()->shard_state())) Announce(login);
  Store(login, deadline, [done = std::move(done)] { done(shardpb::Response()); });
}

void SharedLogins::ServeLookup(const shardpb::Login& login, MonotonicTime deadline,
                               cluster::ShardCallback<shardpb::Response> done) {
  auto respond = [self = shared_from_this(), login, done = std::move(done)] {
    const auto expiry = self->StoredExpiry(login);
    if (!expiry) return done(kv::ToReadStatus(expiry.error()));
    shardpb::Response response;
    *response.mutable_find_login() = login;
    response.mutable_find_login()->set_expiry(*expiry);
    done(std::move(response));
  };
  if (StoredExpiry(login).value_or(login.signed_expiry()) > login.now() ||
      !kv::IsRoot(backend_.View()->shard_state()))
    return respond();
  QueryShards(login, deadline, std::move(respond));
}

bool SharedLogins::JoinLookup(const shardpb::Login& login, std::function<void()> done) {
  const MonotonicTime now = backend_.Now();
  {
    absl::MutexLock lock(&mutex_);
    for (auto user = lookups_.begin(); user != lookups_.end();) {
      std::erase_if(user->second,
                    [now](const auto& entry) { return entry.second.retry_time <= now; });
      user = user->second.empty() ? lookups_.erase(user) : std::next(user);
    }
    std::map<int64_t, Lookup>& lookups = lookups_[login.user()];
    const bool is_new = !lookups.contains(login.signed_expiry());
    if (is_new && lookups.size() >= kMaxLoginLookupsPerUser) {
      Logger::LimitReached(logger_, Limit::kWorkQueue).With("user", login.user());
    } else if (Lookup& lookup = lookups[login.signed_expiry()]; is_new || !lookup.waiters.empty()) {
      lookup.waiters.push_back(std::move(done));
      return is_new;
    }
  }
  done();
  return false;
}

void SharedLogins::FinishLookup(const shardpb::Login& login, bool is_found) {
  std::vector<std::function<void()>> waiters;
  {
    absl::MutexLock lock(&mutex_);
    Lookup& lookup = lookups_[login.user()][login.signed_expiry()];
    lookup.retry_time =
        is_found ? MonotonicTime::InfinitePast() : backend_.Now() + kLoginLookupRetryDelay;
    waiters.swap(lookup.waiters);
  }
  for (const auto& waiter : waiters) waiter();
}

std::vector<std::string> SharedLogins::Neighbors() const {
  const std::shared_ptr<const kv::ReadView> view = backend_.View();
  const shardpb::ShardState* const state = view->shard_state();
  if (state == nullptr) return {};
  if (!kv::IsRoot(state)) return {etcd::kRootShard};
  std::vector<std::string> names;
  for (const shardpb::Shard& shard : state->map().shards()) {
    if (shard.name() != state->name()) names.push_back(shard.name());
  }
  return names;
}

void SharedLogins::QueryShards(const shardpb::Login& login, MonotonicTime deadline,
                               std::function<void()> done) {
  const std::vector<std::string> shards = Neighbors();
  if (shards.empty()) return done();
  shardpb::Request request;
  *request.mutable_find_login() = login;
  // The count is positive until the result is decided.
  const auto on_response = [self = shared_from_this(), done = std::move(done),
                            pending = std::make_shared<std::atomic<int64_t>>(std::ssize(shards))](
                               const absl::StatusOr<shardpb::Response>& response) {
    if (response.ok() && response->find_login().expiry() > response->find_login().now()) {
      if (pending->exchange(0) > 0)
        self->Store(response->find_login(), self->backend_.Now() + kLoginLookupTimeout, done);
    } else if (--*pending == 0) {
      done();
    }
  };
  for (const std::string& shard : shards)
    backend_.sharding()->Call(shard, request, deadline, on_response);
}

void SharedLogins::Store(const shardpb::Login& login, MonotonicTime deadline,
                         std::function<void()> done) {
  // Applying an extension would fail on the same record.
  if (!StoredExpiry(login)) return done();
  kv::Command command{
      kv::ExtendLoginRequest{login.user(), login.signed_expiry(), login.expiry(), login.now()},
      {.member = backend_.Status().self}};
  if (backend_.CheckAdmission(command.request, command.header) != kv::Error::kNone) return done();
  backend_.Propose(std::move(command), deadline,
                   [done = std::move(done)](const group::ProposeOutcome&) { done(); });
}

kv::ReadResult<int64_t> SharedLogins::StoredExpiry(const shardpb::Login& login) const {
  return kv::FindLoginExpiry(*backend_.View(), login.user(), login.signed_expiry());
}

}  // namespace synod::api
