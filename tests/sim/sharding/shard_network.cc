#include "tests/sim/sharding/shard_network.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"
#include "tests/sim/sharding/shard_bugs.h"
#include "tests/sim/world/format.h"

namespace synod::sim {

struct ShardNetwork::Attempt {
  Shard& from;
  Node& caller;
  cluster::ShardTarget target;
  shardpb::Request request;
  absl::Duration timeout;
  cluster::ShardCallback<shardpb::Response> finish;  // Only the first call has an effect.
  int64_t map_version;
  bool is_from_coordinator;
  Shard* to = nullptr;
  Node* callee = nullptr;

  const Shard& non_root_shard() const { return from.is_root() ? *to : from; }
};

class ShardNetwork::Client final : public cluster::ShardClient,
                                   public std::enable_shared_from_this<Client> {
 public:
  Client(ShardNetwork& network, Shard& shard, Node& node)
      : network_(network), shard_(shard), node_(node) {}

  void Call(const cluster::ShardTarget& target, const shardpb::Request& request,
            MonotonicTime deadline, cluster::ShardCallback<shardpb::Response> done) override {
    const ShardedWorld& world = network_.world_;
    pending_calls_[++last_id_] = std::move(done);
    const auto finish = [weak_client = weak_from_this(),
                         id = last_id_](absl::StatusOr<shardpb::Response> response) {
      if (const auto client = weak_client.lock()) client->Finish(id, std::move(response));
    };
    const absl::Duration timeout = std::max(deadline - world.loop.now(), absl::ZeroDuration());
    node_.After(timeout, [finish] { finish(absl::DeadlineExceededError("no response")); });
    network_.Start(std::make_shared<Attempt>(Attempt{shard_, node_, target, request, timeout,
                                                     finish, world.checker.map().version(),
                                                     world.root().FindLeader() == &node_}));
  }

 private:
  void Finish(uint64_t id, absl::StatusOr<shardpb::Response> response) {
    if (!pending_calls_.contains(id)) return;
    node_.After(absl::ZeroDuration(), [this, id, response = std::move(response)]() mutable {
      if (auto call = pending_calls_.extract(id)) call.mapped()(std::move(response));
    });
  }

  ShardNetwork& network_;
  Shard& shard_;
  Node& node_;
  uint64_t last_id_ = 0;
  std::map<uint64_t, cluster::ShardCallback<shardpb::Response>> pending_calls_;
};

std::shared_ptr<cluster::ShardClient> ShardNetwork::NewClient(const std::string& shard,
                                                              NodeId node) {
  Shard& owner = world_.ShardNamed(shard);
  return std::make_shared<Client>(*this, owner, *owner.nodes[node.value() - 1]);
}

void ShardNetwork::CutIncoming(const Shard& shard, absl::Duration duration) {
  incoming_cut_until_[shard.name] = world_.loop.now() + duration;
}

void ShardNetwork::CutOutgoing(const Shard& shard, absl::Duration duration) {
  outgoing_cut_until_[shard.name] = world_.loop.now() + duration;
}

void ShardNetwork::Heal() {
  options_ = {.latency = options_.latency};
  incoming_cut_until_.clear();
  outgoing_cut_until_.clear();
}

void ShardNetwork::Start(const std::shared_ptr<Attempt>& attempt) {
  for (const auto& shard : world_.shards) {
    for (const auto& node : shard->nodes) {
      if (ClientUrlOf(shard->name, node->id()) != attempt->target.url) continue;
      attempt->to = shard.get();
      attempt->callee = node.get();
    }
  }
  SYNOD_CHECK(attempt->to != nullptr) << "unknown URL " << attempt->target.url;
  SYNOD_CHECK(attempt->target.uuid.empty() || attempt->target.uuid == attempt->to->uuid.ToString());
  attempt->from.world.Record(attempt->caller.id(), "call",
                             {{"kind", static_cast<uint64_t>(attempt->request.kind_case())},
                              {"to", 0, attempt->target.url.c_str()}});
  InjectRequestBugs(world_, *attempt->to, attempt->request);

  Transmit(attempt, /*is_request=*/true, [this, attempt] {
    Serve(attempt, [this, attempt](absl::StatusOr<shardpb::Response> response) {
      if (response.ok()) InjectResponseBugs(world_, *response);
      attempt->to->world.Record(attempt->callee->id(), "respond", {{"ok", response.ok()}},
                                !world_.trace.is_printing() ? ""
                                : response.ok()             ? response->ShortDebugString()
                                                            : response.status().ToString());
      Transmit(attempt, /*is_request=*/false, [attempt, response = std::move(response)]() mutable {
        attempt->finish(std::move(response));
      });
    });
  });
  if (!random_.Chance(options_.duplication_probability)) return;
  world_.CountFault(MoveFault::kCallDuplicated, attempt->non_root_shard());
  const absl::Duration mean_delay = absl::Milliseconds(8 << random_.Below(10));
  world_.loop.After(DrawDuration(random_, mean_delay),
                    [this, attempt] { Serve(attempt, [](const auto&) {}); });
}

void ShardNetwork::Transmit(const std::shared_ptr<Attempt>& attempt, bool is_request,
                            EventLoop::Action on_arrival) {
  const Shard& sender = is_request ? attempt->from : *attempt->to;
  const Shard& receiver = is_request ? *attempt->to : attempt->from;
  const bool is_cut =
      &sender != &receiver && world_.loop.now() < std::max(outgoing_cut_until_[sender.name],
                                                           incoming_cut_until_[receiver.name]);
  absl::Duration delay = DrawDuration(random_, options_.latency);
  if (is_cut || random_.Chance(options_.loss_probability)) {
    world_.CountFault(MoveFault::kCallLost, attempt->non_root_shard());
    if (random_.Chance(0.04)) return;  // The caller waits until its deadline.
    on_arrival = [attempt] { attempt->finish(absl::UnavailableError("connection lost")); };
  } else if (random_.Chance(options_.delay_probability)) {
    world_.CountFault(MoveFault::kCallDelayed, attempt->non_root_shard());
    delay += DrawDuration(random_, absl::Milliseconds(300));
  }
  world_.loop.After(delay, std::move(on_arrival));
}

void ShardNetwork::Serve(const std::shared_ptr<Attempt>& attempt,
                         const cluster::ShardCallback<shardpb::Response>& respond) {
  Node& callee = *attempt->callee;
  if (!callee.HasJoined()) return respond(absl::UnavailableError("connection refused"));
  if (attempt->map_version + 1 < world_.checker.map().version())
    world_.CountFault(MoveFault::kCallFromOldMap, attempt->non_root_shard());
  if (attempt->is_from_coordinator && world_.root().FindLeader() != &attempt->caller)
    world_.CountFault(MoveFault::kCallFromOldLeader, attempt->non_root_shard());
  callee.After(absl::ZeroDuration(), [this, attempt, respond, &callee] {
    cluster::Sharding& sharding = *callee.member().sharding();
    // All simulated clients use a balancer.
    sharding.SetHandler(shardpb::Request::kObserve, cluster::Sharding::Callers::kRoot,
                        [](const shardpb::Request&, MonotonicTime, const auto& done) {
                          shardpb::Response response;
                          response.mutable_observe();
                          done(response);
                        });
    sharding.Serve(attempt->target.credentials, attempt->request,
                   world_.loop.now() + attempt->timeout, respond);
  });
}

}  // namespace synod::sim
