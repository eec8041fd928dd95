#include "tests/e2e/robustness/applications.h"

#include <memory>
#include <optional>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/json_client.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

namespace pb = etcdserverpb;

constexpr absl::Duration kApplicationTimeout = absl::Seconds(2);
constexpr absl::Duration kLockTtl = absl::Seconds(10);
constexpr absl::Duration kAlignmentTimeout =
    absl::Seconds(1);  // For a shard that does not respond.
constexpr char kReaderName[] = "reader";

}  // namespace

// One connection, over gRPC or JSON. The methods return nullopt or false if the call fails.
class AppConnection {
 public:
  AppConnection(const Endpoint& endpoint, bool use_json) {
    if (use_json) json_.emplace(endpoint);
    if (!use_json) grpc_.emplace(endpoint);
  }

  // Returns the revision of the write.
  std::optional<int64_t> Put(const std::string& key, int64_t lease = 0) {
    pb::PutRequest request;
    request.set_key(key);
    request.set_lease(lease);
    return RevisionOf(Call(&pb::KV::Stub::Put, "/v3/kv/put", request));
  }

  std::optional<pb::RangeResponse> Get(const std::string& key, int64_t revision = 0) {
    pb::RangeRequest request;
    request.set_key(key);
    request.set_revision(revision);
    return Call(&pb::KV::Stub::Range, "/v3/kv/range", request);
  }

  std::optional<int64_t> RevisionOfGet(const std::string& key) { return RevisionOf(Get(key)); }
  std::optional<int64_t> RevisionOfStatus() {
    return RevisionOf(Call(&pb::Maintenance::Stub::Status, "/v3/maintenance/status", {}));
  }

  // Returns the lease of `key`, or 0 if the key does not exist.
  std::optional<int64_t> LeaseOf(const std::string& key) {
    const std::optional<pb::RangeResponse> response = Get(key);
    if (!response.has_value()) return std::nullopt;
    return response->kvs().empty() ? 0 : response->kvs(0).lease();
  }

  bool TryLock(const std::string& key, int64_t lease) {
    pb::TxnRequest request;
    pb::Compare& compare = *request.add_compare();
    compare.set_key(key);
    compare.set_target(pb::Compare::CREATE);
    compare.set_create_revision(0);
    pb::PutRequest& put = *request.add_success()->mutable_request_put();
    put.set_key(key);
    put.set_lease(lease);
    return Call(&pb::KV::Stub::Txn, "/v3/kv/txn", request).value_or(pb::TxnResponse()).succeeded();
  }

  std::optional<int64_t> Grant(absl::Duration ttl = kLockTtl) {
    pb::LeaseGrantRequest request;
    request.set_ttl(absl::ToInt64Seconds(ttl));
    const auto response = Call(&pb::Lease::Stub::LeaseGrant, "/v3/lease/grant", request);
    return response.has_value() ? std::optional(response->id()) : std::nullopt;
  }

  bool Revoke(int64_t lease) {
    pb::LeaseRevokeRequest request;
    request.set_id(lease);
    return Call(&pb::Lease::Stub::LeaseRevoke, "/v3/lease/revoke", request).has_value();
  }

  void Watch(const std::string& key, int64_t revision,
             absl::FunctionRef<bool(const pb::WatchResponse&)> on_response) {
    if (grpc_.has_value())
      return void(grpc_->Watch(key, revision, kApplicationTimeout, on_response));
    pb::WatchRequest request;
    request.mutable_create_request()->set_key(key);
    request.mutable_create_request()->set_start_revision(revision);
    pb::WatchResponse response;
    json_->Stream("/v3/watch", request, kApplicationTimeout, &response,
                  [&] { return on_response(response); });
  }

 private:
  template <class Stub, class Request, class Response>
  std::optional<Response> Call(grpc::Status (Stub::*method)(grpc::ClientContext*, const Request&,
                                                            Response*),
                               const char* path, const Request& request) {
    Response response;
    const grpc::Status status = grpc_.has_value()
                                    ? grpc_->Call(method, request, {kApplicationTimeout}, &response)
                                    : json_->Call(path, request, kApplicationTimeout, &response);
    return status.ok() ? std::optional(response) : std::nullopt;
  }

  template <class Response>
  static std::optional<int64_t> RevisionOf(const std::optional<Response>& response) {
    return response.has_value() ? std::optional(response->header().revision()) : std::nullopt;
  }

  std::optional<Client> grpc_;
  std::optional<JsonClient> json_;
};

// Two connections to one balancer, and one as the user who may only read the others' keys.
struct BalancerConnections {
  BalancerConnections(Endpoint endpoint, bool use_json)
      : first(endpoint, use_json),
        second(endpoint, use_json),
        reader(AsReader(endpoint), use_json) {}

  static Endpoint AsReader(Endpoint endpoint) {
    endpoint.credentials.user = kReaderName;
    return endpoint;
  }

  AppConnection first;
  AppConnection second;
  AppConnection reader;
};

namespace {

std::string UndoPrefix(const std::string& prefix) {
  return prefix + "undo/";
}
std::string LockKey(const std::string& prefix) {
  return UndoPrefix(prefix) + "lock";
}
std::string ReaderKey(const std::string& prefix) {
  return prefix + kReaderName;
}

}  // namespace

// One execution of an idiom, with two random prefixes and two random balancers. Either pair may be
// the same.
class Applications::Round {
 public:
  using Connections = std::vector<std::unique_ptr<BalancerConnections>>;

  Round(const Applications& applications, const Connections& connections, Random& random)
      : applications_(applications),
        random_(random),
        here_(*Pick(connections)),
        there_(*Pick(connections)),
        prefix_(Pick(applications.options_.prefixes)),
        other_prefix_(Pick(applications.options_.prefixes)) {}

  bool WriteInOrder() {
    const std::optional<int64_t> earlier = here_.first.Put(prefix_ + "order");
    const std::optional<int64_t> read = here_.first.RevisionOfGet(other_prefix_ + "order");
    const std::optional<int64_t> later = here_.second.Put(other_prefix_ + "order");
    if (!earlier || !read || !later || WasDisturbed()) return false;
    EXPECT_GE(*read, *earlier) << "a connection received a lower revision than before";
    EXPECT_GT(*later, *earlier) << "the revisions of " << prefix_ << " and " << other_prefix_
                                << " do not follow real time";
    return true;
  }

  bool ListThenWatch() {
    const std::string listed_key = prefix_ + "listed";
    const std::string watched_key = other_prefix_ + "watched";
    here_.first.Put(listed_key);
    const std::optional<int64_t> listed = here_.first.RevisionOfGet(listed_key);
    if (!listed) return false;
    std::optional<int64_t> written;
    bool is_checked = false;
    there_.first.Watch(watched_key, *listed + 1, [&](const pb::WatchResponse& response) {
      if (response.created() && !response.canceled()) written = there_.second.Put(watched_key);
      if (!written || response.canceled()) return false;
      EXPECT_GT(*written, *listed) << "a confirmed watcher of " << watched_key << " misses a write";
      for (const mvccpb::Event& event : response.events()) {
        if (is_checked || event.kv().mod_revision() < *written) continue;
        EXPECT_EQ(event.kv().mod_revision(), *written) << "a watcher skipped a write";
        is_checked = true;
      }
      return !is_checked && *written > *listed;
    });
    return is_checked;
  }

  bool ReadAtPresentRevision() {
    const std::string key = prefix_ + "present";
    const std::optional<int64_t> written = here_.first.Put(key);
    const absl::Time start = absl::Now();
    const std::optional<int64_t> present = random_.Chance(0.8)
                                               ? there_.second.RevisionOfGet("absent")
                                               : there_.second.RevisionOfStatus();
    if (!written || !present || WasDisturbed() || absl::Now() - start >= kAlignmentTimeout)
      return false;
    const std::optional<pb::RangeResponse> read = there_.second.Get(key, *present);
    if (!read) return false;
    EXPECT_GE(read->kvs().empty() ? 0 : read->kvs(0).mod_revision(), *written)
        << "a read of " << key << " at the present revision " << *present << " misses a write";
    return true;
  }

  bool RevokeDuringPut() {
    const std::optional<int64_t> lease = here_.first.Grant();
    if (!lease) return false;
    const std::string key = prefix_ + "leased";
    std::thread put([&] { there_.second.Put(key, *lease); });
    absl::SleepFor(absl::Milliseconds(3) * random_.NextDouble());
    const bool is_revoked = here_.first.Revoke(*lease);
    put.join();
    const std::optional<int64_t> remaining = here_.first.LeaseOf(key);
    if (!is_revoked || !remaining) return false;
    EXPECT_NE(*remaining, *lease) << key << " has outlived its lease";
    return true;
  }

  bool HoldLocks() {
    const absl::Time expiry = absl::Now() + kLockTtl;
    const std::optional<int64_t> lease = here_.first.Grant();
    if (!lease) return false;
    std::vector<std::string> locks;
    for (const std::string& prefix : applications_.options_.prefixes) {
      if (here_.first.TryLock(LockKey(prefix), *lease)) locks.push_back(LockKey(prefix));
    }
    absl::SleepFor(absl::Milliseconds(random_.Between(100, 1000)));
    bool is_checked = false;
    for (const std::string& lock : locks) {
      const std::optional<int64_t> holder = there_.second.LeaseOf(lock);
      if (!holder || absl::Now() >= expiry) continue;
      EXPECT_EQ(*holder, *lease) << "the holder of " << lock << " has lost it";
      is_checked = true;
    }
    there_.first.Revoke(*lease);
    return is_checked;
  }

  // The lease may have ended in the meantime, but the lock then has too.
  bool UseLeaseOfOtherUser() {
    const std::string lock = LockKey(prefix_);
    const std::optional<int64_t> lease = here_.reader.LeaseOf(lock);
    if (lease.value_or(0) == 0) return false;
    const bool is_used = random_.Chance(0.7)
                             ? here_.reader.Put(ReaderKey(other_prefix_), *lease).has_value()
                             : here_.reader.Revoke(*lease);
    if (is_used) {
      EXPECT_NE(here_.first.LeaseOf(lock), lease) << "a reader used the lease of " << lock;
    }
    return true;
  }

 private:
  template <class T>
  const T& Pick(const std::vector<T>& choices) {
    return choices[random_.Below(choices.size())];
  }
  bool WasDisturbed() const {
    return fault_epoch_ % 2 == 1 || applications_.fault_epoch_ != fault_epoch_;
  }

  const Applications& applications_;
  const int fault_epoch_ = applications_.fault_epoch_;
  Random& random_;
  BalancerConnections& here_;
  BalancerConnections& there_;
  const std::string& prefix_;
  const std::string& other_prefix_;
};

Applications::Applications(const Cluster& root, ApplicationOptions options,
                           const FaultEpoch& fault_epoch, ActionCounts& counts)
    : root_(root), options_(std::move(options)), fault_epoch_(fault_epoch), counts_(counts) {
  idioms_.emplace_back("write in order", &Round::WriteInOrder);
  idioms_.emplace_back("list, then watch", &Round::ListThenWatch);
  idioms_.emplace_back("read at the present revision", &Round::ReadAtPresentRevision);
  idioms_.emplace_back("revoke during a put", &Round::RevokeDuringPut);
  idioms_.emplace_back("hold locks", &Round::HoldLocks);
  if (!root.endpoint().credentials.user.empty()) {
    AddReader();
    idioms_.emplace_back("use the lease of another user", &Round::UseLeaseOfOtherUser);
  }
  Random random(options_.seed);
  for (Idiom& idiom : idioms_)
    threads_.emplace_back(&Applications::Repeat, this, std::ref(idiom), random.Fork());
}

Applications::~Applications() {
  is_stopping_ = true;
  for (std::thread& thread : threads_) thread.join();
  for (const Idiom& idiom : idioms_)
    counts_[absl::StrCat("check: ", idiom.name)] += idiom.check_count;
}

// After a restore, the user and the role already exist. AwaitChecks() reveals any other failure.
void Applications::AddReader() const {
  std::vector<std::vector<std::string>> commands = {
      {"role", "add", kReaderName},
      {"user", "add", absl::StrCat(kReaderName, ":", root_.endpoint().credentials.password)},
      {"user", "grant-role", kReaderName, kReaderName}};
  for (const std::string& prefix : options_.prefixes) {
    commands.push_back({"role", "grant-permission", kReaderName, "read", LockKey(prefix)});
    commands.push_back({"role", "grant-permission", kReaderName, "write", ReaderKey(prefix)});
  }
  for (const std::vector<std::string>& command : commands)
    testing::RunToCompletion(root_.CtlCommand(Program("synodctl"), 0, command), kTimeout);
}

void Applications::Repeat(Idiom& idiom, Random random) {
  Round::Connections connections;
  for (const Endpoint& balancer : options_.balancers)
    connections.push_back(std::make_unique<BalancerConnections>(balancer, options_.use_json));
  while (!is_stopping_ && !::testing::Test::HasFailure()) {
    if ((Round(*this, connections, random).*idiom.check)()) ++idiom.check_count;
    absl::SleepFor(absl::Milliseconds(random.Between(0, 100)));
  }
}

void Applications::UndoMistake(Random& random) {
  const std::string& prefix = options_.prefixes[random.Below(options_.prefixes.size())];
  const std::string key = UndoPrefix(prefix) + "config";
  AppConnection connection(root_.endpoint(), /*use_json=*/false);
  std::optional<int64_t> revision;
  ASSERT_TRUE(
      testing::Await(kTimeout, [&] { return (revision = connection.Put(key)).has_value(); }));
  const auto run = [&](std::vector<std::string> arguments, int exit_code) {
    const testing::ProcessResult result = testing::RunToCompletion(
        root_.CtlCommand(Program("synodctl"), 0, std::move(arguments)), kTimeout);
    EXPECT_EQ(result.exit_code, exit_code) << result.output << result.error;
  };
  run({"del", key}, 0);
  // The other clients hold their locks too briefly to be sure to meet the undo.
  const std::string lock = absl::StrCat(LockKey(prefix), *revision);
  std::optional<int64_t> lease;
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return (lease = connection.Grant(2 * kTimeout)) && connection.Put(lock, *lease);
  }));
  const testing::TempDir directory;
  constexpr int kKeysSkipped = 5;
  run({"undo", UndoPrefix(prefix), absl::StrCat("--to-revision=", *revision), "--apply",
       "--save-plan=" + directory / "plan"},
      kKeysSkipped);
  std::optional<int64_t> holder;
  testing::Await(kTimeout, [&] { return (holder = connection.LeaseOf(lock)).has_value(); });
  EXPECT_EQ(holder, lease) << "undo has released " << lock;
  connection.Revoke(*lease);
  EXPECT_TRUE(testing::Await(
      kTimeout, [&] { return connection.Get(key).value_or(pb::RangeResponse()).count() == 1; }))
      << "undo did not restore " << key;
}

void Applications::AwaitChecks() const {
  for (const Idiom& idiom : idioms_) {
    const int count = idiom.check_count;
    EXPECT_TRUE(testing::Await(
        kTimeout, [&] { return idiom.check_count > count || ::testing::Test::HasFailure(); }))
        << "the client that does this makes no progress: " << idiom.name;
  }
}

}  // namespace synod::e2e
