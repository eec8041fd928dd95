#include "tests/sim/sharding/workload.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "services/store/kv/lease_reads.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

constexpr int kMaxPendingOperations = 24;
constexpr absl::Duration kOperationTimeout = absl::Seconds(1);
constexpr absl::Duration kRequiredOperationTimeout = absl::Seconds(10);

// Returns 0 unless the call has succeeded.
kv::Revision RevisionOf(const Reply& reply) {
  if (OutcomeOf(reply) != Outcome::kOk) return 0;
  if (const auto* write = std::get_if<WriteReply>(&reply))
    return write->result.error == kv::Error::kNone ? write->result.revision : 0;
  return std::get<ReadReply>(reply).revision;
}

}  // namespace

Workload::Workload(ShardedWorld& world,
                   const std::vector<std::unique_ptr<ShardBalancer>>& balancers, Random random)
    : world_(world),
      balancers_(balancers),
      random_(random),
      mean_interval_(DrawBetween(random_, absl::Milliseconds(10), absl::Milliseconds(40))),
      lease_fraction_(0.3 * static_cast<double>(random_.Below(3))),
      request_id_fraction_(0.25 * static_cast<double>(random_.Below(3))),
      delete_fraction_(random_.Chance(0.5) ? 0.03 : 0.15),
      has_clocks_(random_.Chance(0.7)),
      aligns_writes_(random_.Chance(0.6)) {}

void Workload::Start() {
  Step();
  if (lease_fraction_ > 0) StepLeases();
}

void Workload::Step() {
  if (!is_active_) return;
  world_.loop.After(DrawDuration(random_, mean_interval_), [this] { Step(); });
  if (num_pending_ >= kMaxPendingOperations) return;
  // Half of the operations try to access the moving range.
  const shardpb::Range* const moving = etcd::FindMovingRange(world_.checker.map());
  const KeyMask wanted =
      moving != nullptr && random_.Chance(0.5) ? MaskOfPrefix(moving->prefix()) : ~KeyMask();
  KeyOperation operation;
  while ((operation.keys & wanted).none()) {
    operation = {};
    if (random_.Chance(0.35)) {
      DrawRead(operation);
    } else {
      DrawWrite(operation);
    }
  }
  Begin(std::move(operation), *DrawFrom(random_, balancers_));
}

void Workload::StartProbes() {
  for (const auto& balancer : balancers_) {
    for (const std::string prefix : kMovablePrefixes) {
      const KeyMask keys = MaskOf({prefix, ""});
      Begin({.write = kv::PutRequest{prefix, "probe"}, .keys = keys}, *balancer);
      Begin({.read = {prefix}, .keys = keys}, *balancer);
    }
  }
}

void Workload::DrawRead(KeyOperation& operation) {
  const kv::Span span = DrawSpan(random_);
  kv::RangeRequest& read = operation.read = {span.lower, random_.Chance(0.8) ? span.upper : ""};
  operation.keys = MaskOf({read.key, read.range_end});
  if (random_.Chance(0.2)) read.limit = 2;
  if (random_.Chance(0.5)) {
    read.serializable = random_.Chance(0.2);
  } else {
    read.revision = world_.history.DrawPastRevision(operation.keys, random_);
  }
}

kv::PutRequest Workload::DrawPut(const std::string& key) {
  std::string value = absl::StrCat(random_.Below(10), "-", num_started_);
  if (random_.Chance(0.1)) value.append(200, '.');
  return {.key = key, .value = std::move(value), .prev_kv = random_.Chance(0.5)};
}

kv::TxnRequest Workload::DrawTxn(KeyMask& keys) {
  const kv::Span span = DrawSpan(random_);
  keys = MaskOf({span.lower, span.upper});
  kv::TxnRequest txn;
  txn.compare.push_back(
      {.result = kv::CompareResult::kLess,
       .target = random_.Chance(0.5) ? kv::CompareTarget::kValue : kv::CompareTarget::kVersion,
       .key = span.lower,
       .range_end = random_.Chance(0.3) ? span.upper : "",
       .number = 3,
       .value = "6"});
  txn.success.emplace_back(DrawPut(span.lower));
  // Descending keys make the order of a revision's changes differ from the key order.
  for (size_t key = kNumKeys - 1; AllKeys()[key] != span.lower; --key) {
    if (!keys[key]) continue;
    std::vector<kv::Operation>& branch = random_.Chance(0.5) ? txn.success : txn.failure;
    if (random_.Chance(delete_fraction_)) {
      branch.emplace_back(kv::DeleteRangeRequest{AllKeys()[key]});
    } else {
      branch.emplace_back(DrawPut(AllKeys()[key]));
    }
  }
  txn.failure.emplace_back(kv::RangeRequest{span.lower, span.upper});
  return txn;
}

void Workload::DrawWrite(KeyOperation& operation) {
  if (random_.Chance(delete_fraction_)) {
    const kv::Span span = DrawSpan(random_);
    operation.keys = MaskOf({span.lower, span.upper});
    operation.write =
        kv::DeleteRangeRequest{span.lower, span.upper, /*prev_kv=*/random_.Chance(0.3)};
  } else if (random_.Chance(0.3)) {
    operation.write = DrawTxn(operation.keys);
  } else {
    kv::PutRequest put = DrawPut(DrawFrom(random_, AllKeys()));
    if (random_.Chance(lease_fraction_))
      put.lease = static_cast<int64_t>(random_.Between(1, kMaxLeaseId));
    put.ignore_lease = put.lease == 0 && random_.Chance(0.2);
    operation.keys = MaskOf({put.key, ""});
    operation.write = std::move(put);
  }
  if (!random_.Chance(request_id_fraction_)) return;
  // A client may have obtained the revision from another shard.
  const KeyMask seen_keys = random_.Chance(0.8) ? operation.keys : ~KeyMask();
  operation.request_id =
      absl::StrCat(world_.history.AcknowledgedRevision(seen_keys), "/", num_started_);
}

void Workload::Begin(KeyOperation operation, ShardBalancer& balancer) {
  operation.id = ++num_started_;
  operation.start_time = world_.loop.now();
  operation.min_revision = world_.history.AcknowledgedRevision(operation.keys);
  if (has_clocks_) operation.clock_revision = newest_revisions_[&balancer];
  operation.is_aligned = aligns_writes_;
  operation.aligned_revision = world_.aligned_revision;
  operation.acknowledged_revision = world_.acknowledged_revision;
  world_.Record(NodeId(), operation.write ? "write" : "read",
                {{"operation", operation.id},
                 {"keys", operation.keys.to_ullong(),
                  world_.trace.is_printing() ? DescribeKeys(operation.keys).c_str() : ""},
                 {"revision", static_cast<uint64_t>(operation.read.revision)},
                 {"request_id", 0, operation.request_id.c_str()}});
  Send(std::make_shared<KeyOperation>(std::move(operation)), balancer);
}

void Workload::Send(const std::shared_ptr<KeyOperation>& operation, ShardBalancer& balancer) {
  const bool must_succeed = !is_active_ || !world_.has_faults;
  ++num_pending_;
  balancer.StartCall(
      operation, must_succeed ? kRequiredOperationTimeout : kOperationTimeout,
      [this, operation, must_succeed, &newest = newest_revisions_[&balancer]](Reply&& reply) {
        // Until a cluster has its first shard, its revisions are not signed.
        if (etcd::HasShards(world_.checker.map())) newest = std::max(newest, RevisionOf(reply));
        OnReply(operation, reply, must_succeed);
      });
}

void Workload::OnReply(const std::shared_ptr<KeyOperation>& operation, const Reply& reply,
                       bool must_succeed) {
  --num_pending_;
  const auto* const write = std::get_if<WriteReply>(&reply);
  const kv::Error error = write != nullptr ? write->result.error : std::get<ReadReply>(reply).error;
  world_.Record(NodeId(), "reply",
                {{"operation", operation->id},
                 {"outcome", static_cast<uint64_t>(OutcomeOf(reply))},
                 {"error", static_cast<uint64_t>(error)}});
  if (write != nullptr) {
    world_.history.CheckWrite(*operation, *write);
  } else {
    world_.history.CheckRead(*operation, std::get<ReadReply>(reply));
  }
  if (OutcomeOf(reply) == Outcome::kOk && error == kv::Error::kNone) ++num_succeeded_;
  if (error == kv::Error::kWrongShard) world_.shard_coverage.Hit(ShardPoint::kSpanningCallRejected);
  if ((must_succeed && OutcomeOf(reply) != Outcome::kOk) ||
      (error == kv::Error::kWrongShard && !MaySpanShards(operation->keys)))
    world_.verdict.Fail(Concat("B4: a balancer failed to complete operation ", operation->id));

  // A client with a request ID may repeat even a successful write, possibly after a move.
  if (operation->request_id.empty() ||
      !random_.Chance(OutcomeOf(reply) == Outcome::kOk ? 0.3 : 0.8))
    return;
  world_.loop.After(DrawDuration(random_, absl::Milliseconds(400)), [this, operation] {
    if (is_active_) Send(operation, *DrawFrom(random_, balancers_));
  });
}

void Workload::StepLeases() {
  if (!is_active_) return;
  world_.loop.After(DrawDuration(random_, absl::Milliseconds(150)), [this] { StepLeases(); });
  Node* const node = world_.root().DrawResponsiveNode(random_);
  if (node == nullptr) return;
  const auto id = static_cast<int64_t>(random_.Between(1, kMaxLeaseId));
  const std::optional<kv::Lease> lease = kv::FindLease(*node->member().View(), id).value_or({});
  if (!lease) {
    Grant(*node, id);
  } else if (random_.Chance(0.3)) {
    Revoke(*node, id);
    if (random_.Chance(0.7)) Grant(*node, id);
  } else if (random_.Chance(0.3)) {
    node->QueryLease({.id = id, .renew = true, .grant_id = lease->grant_id}, kOperationTimeout,
                     [](const cluster::LeaseResult&) {});
  }
}

void Workload::Grant(Node& node, int64_t id) {
  node.Write({kv::LeaseGrantRequest{id, /*ttl=*/1}, {}},
             [this](const WriteReply& reply) { world_.checker.OnLeaseResponse(reply.result); });
}

void Workload::Revoke(Node& node, int64_t id) {
  world_.root().lease_checker.BeginRevocation(id);
  node.Write({kv::LeaseRevokeRequest{id}, {}}, [this, &node, id](const WriteReply& reply) {
    if (reply.outcome != Outcome::kOk) return;
    world_.checker.OnLeaseResponse(reply.result);
    const auto* const response = std::get_if<kv::LeaseRevokeResponse>(&reply.result.response);
    const int64_t grant_id = response != nullptr ? response->grant_id : 0;
    world_.root().lease_checker.FinishRevocation(id, grant_id);
    if (grant_id == 0) return;
    node.member().sharding()->EndLease({id, grant_id}, /*user=*/"",
                                       world_.loop.now() + kOperationTimeout,
                                       [this, grant_id](const absl::StatusOr<kv::Revision>& ended) {
                                         if (ended.ok())
                                           world_.checker.OnRevocationCompleted(grant_id);
                                       });
  });
}

}  // namespace synod::sim
