#include "services/api/store/load_service.h"

#include <algorithm>
#include <atomic>
#include <list>
#include <set>
#include <string>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/etcd/shard_map.h"
#include "services/api/call/shard_waits.h"
#include "services/api/store/load_report.h"
#include "services/api/wire/error_table.h"
#include "services/store/kv/shard/placement.h"

namespace synod::api {
namespace {

// Time limit for the report of another shard. A peer gets half of this time, so that a shard with a
// hung member still responds to the root.
constexpr absl::Duration kLoadCollectionTimeout = absl::Seconds(2);

void AddOwners(const shardpb::ShardMap& map, storepb::LoadResponse::Entry& entry) {
  std::set<std::string> owners;
  for (const auto& segment : etcd::SplitAtRanges(map, entry.name(), etcd::PrefixEnd(entry.name())))
    owners.emplace(etcd::ShardFor(segment.range));
  for (const std::string& owner : owners) entry.add_shards(owner);
}

void Load(Call& call, storepb::LoadRequest& request, LoadService* service) {
  const auto respond = [&call, &request](absl::StatusOr<storepb::LoadResponse> response) {
    if (!response.ok()) return call.Fail(response.status());
    const std::shared_ptr<const kv::ReadView> view = call.backend().View();
    if (request.by() == storepb::LoadRequest::PREFIX && kv::IsSharded(view->shard_state())) {
      for (auto& entry : *response->mutable_entries()) AddOwners(ShardMapOf(*view), entry);
    }
    RespondToQuery(call, *response, view->revision());
  };

  call.Authorize({.access = AdminAccess()}, [=, &call, &request] {
    if (!storepb::LoadRequest::Dimension_IsValid(request.by()))
      return call.Fail(absl::InvalidArgumentError("synod: unknown dimension of load"));
    if (request.prefix().size() > LoadSketch::kMaxNameBytes) {
      return call.Fail(absl::InvalidArgumentError(
          absl::StrCat("synod: the prefix is too long (", request.prefix().size(), " bytes, limit ",
                       LoadSketch::kMaxNameBytes, ")")));
    }
    request.DiscardUnknownFields();  // The request is forwarded.
    service->Collect(request, call.deadline().value(), OnLoopOf(call, respond));
  });
}

}  // namespace

struct LoadService::Collection {
  // Each part is written by its own callback, and read once `pending_count` is zero.
  struct Part {
    std::string name;
    absl::StatusOr<storepb::LoadResponse> response = absl::UnavailableError("");
  };

  Part* AddPart(std::string name) {
    ++pending_count;
    return &parts.emplace_back(Part{std::move(name)});
  }

  storepb::LoadRequest request;
  cluster::ShardCallback<storepb::LoadResponse> done;
  std::list<Part> parts;
  std::atomic<int> pending_count{1};  // Includes Collect() itself.
};

LoadService::LoadService(const CallEnvironment* environment)
    : environment_(*environment), backend_(*environment->backend) {
  if (backend_.sharding() == nullptr) return;
  const auto serve = [this](const shardpb::Request& request, MonotonicTime deadline,
                            cluster::ShardCallback<shardpb::Response> done) {
    Collect(request.load(), deadline, [done](absl::StatusOr<storepb::LoadResponse> load) {
      if (!load.ok()) return done(load.status());
      shardpb::Response response;
      *response.mutable_load() = *std::move(load);
      done(std::move(response));
    });
  };
  backend_.sharding()->SetHandler(shardpb::Request::kLoad, cluster::Sharding::Callers::kRoot,
                                  serve);
}

LoadService::~LoadService() {
  if (cluster::Sharding* const sharding = backend_.sharding())
    sharding->SetHandler(shardpb::Request::kLoad, cluster::Sharding::Callers::kRoot, nullptr);
  // Wait for the collections in progress, because their callbacks use this object.
  absl::MutexLock lock(&mutex_);
  mutex_.Await(absl::Condition(+[](size_t* count) { return *count == 0; }, &collection_count_));
}

void LoadService::Register(const CallRegistry& calls) {
  calls.Add(Method::kLoad, Load, {}, this);
}

bool LoadService::TryStartCollection() {
  absl::MutexLock lock(&mutex_);
  if (collection_count_ == kMaxCollections) return false;
  ++collection_count_;
  return true;
}

void LoadService::Collect(const storepb::LoadRequest& request, MonotonicTime deadline,
                          cluster::ShardCallback<storepb::LoadResponse> done) {
  if (!TryStartCollection()) {
    Logger::LimitReached(environment_.options.logger, Limit::kWorkQueue);
    return done(ToStatus(group::Failure::kOverloaded));
  }

  const auto collection = std::make_shared<Collection>();
  collection->request = request;
  collection->done = std::move(done);
  shardpb::Request forwarded;
  *forwarded.mutable_load() = request;
  forwarded.mutable_load()->set_limit(LoadReport::kMaxEntries);
  const absl::Duration timeout = std::min(deadline - backend_.Now(), kLoadCollectionTimeout);

  for (const cluster::Member& member : backend_.Status().members) {
    if (member.id == environment_.self) continue;
    auto* const part = collection->AddPart(member.name.empty() ? HexId(member.id) : member.name);
    environment_.options.fetch_load(member.id, forwarded.load(), timeout / 2,
                                    [this, collection, part](auto response) {
                                      part->response = std::move(response);
                                      OnPartDone(collection);
                                    });
  }
  // The root also asks one member of each other shard.
  const std::shared_ptr<const kv::ReadView> view = backend_.View();
  const bool is_root_of_shards = view->shard_state() != nullptr && kv::IsRoot(view->shard_state());
  if (!is_root_of_shards) return OnPartDone(collection);
  for (const shardpb::Shard& shard : ShardMapOf(*view).shards()) {
    if (shard.name() == etcd::kRootShard) continue;
    auto* const part = collection->AddPart(shard.name());
    backend_.sharding()->Call(shard.name(), forwarded, backend_.Now() + timeout,
                              [this, collection, part](ShardResult result) {
                                if (result.ok())
                                  part->response = std::move(*result->mutable_load());
                                OnPartDone(collection);
                              });
  }
  OnPartDone(collection);
}

void LoadService::OnPartDone(const std::shared_ptr<Collection>& collection) {
  if (--collection->pending_count > 0) return;
  // Hold the lock across Post(). Otherwise, the task could end the last collection, and the
  // destructor could destroy the pool, while this thread is still inside Post().
  absl::MutexLock lock(&mutex_);
  merge_pool_.Post([this, collection] {
    collection->done(Merge(*collection));
    absl::MutexLock task_lock(&mutex_);
    --collection_count_;
  });
}

storepb::LoadResponse LoadService::Merge(const Collection& collection) const {
  LoadReport report(collection.request);
  report.Add(*environment_.options.load_sketch, backend_.Now());
  std::set<std::string> missing;
  for (const auto& [name, part] : collection.parts) {
    if (part.ok()) {
      report.Add(*part);
      for (const std::string& member : part->missing())
        missing.insert(absl::StrCat(name, "/", member));
    } else {
      missing.insert(name);
    }
  }
  storepb::LoadResponse response = std::move(report).Finish();
  for (const std::string& name : missing) response.add_missing(name);
  return response;
}

}  // namespace synod::api
