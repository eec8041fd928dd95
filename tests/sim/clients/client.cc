#include "tests/sim/clients/client.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"

namespace synod::sim {
namespace {

constexpr absl::Duration kMeanRetryDelay = absl::Milliseconds(50);
constexpr int kMaxRetries = 20;

}  // namespace

Client::Client(World& world, const Deps& deps, int client_id, ClientOptions options, Random random)
    : world_(world),
      nodes_(deps.nodes),
      balancers_(deps.balancers),
      history_(deps.history),
      client_id_(client_id),
      options_(options),
      random_(random),
      node_index_(random_.Below(nodes_.size())) {
  if (!balancers_.empty()) balancer_index_ = static_cast<size_t>(client_id) % balancers_.size();
}

void Client::Start() {
  active_ = true;
  ScheduleNextOperation(options_.think_time);
}

void Client::ScheduleNextOperation(absl::Duration mean_delay) {
  world_.loop.After(DrawDuration(random_, mean_delay), [this] {
    if (active_) StartOperation();
  });
}

void Client::MaybeSwitchEndpoint() {
  if (!random_.Chance(options_.switch_probability)) return;
  node_index_ = random_.Below(nodes_.size());
  if (!balancers_.empty()) balancer_index_ = random_.Below(balancers_.size());
}

void Client::StartOperation() {
  if (options_.max_operations > 0 && num_started_ == options_.max_operations) return;
  ++num_started_;
  awaiting_reply_ = true;
  current_index_ = history_.size();
  Operation& operation = history_.emplace_back();
  operation.client = client_id_;
  MaybeSwitchEndpoint();
  if (balancers_.empty()) operation.node = nodes_[node_index_]->id();
  operation.send_time = world_.loop.now();
  if (random_.Chance(options_.read_fraction)) {
    operation.body =
        ReadOperation{RandomRead(), {}, options_.monotonic_reads ? max_seen_revision_ : 0};
  } else {
    WriteOperation write{RandomWrite(), {}, {}, {}};
    // Do not attach a request ID to a compaction. A compaction can fail, and the store does not
    // deduplicate failed requests.
    if (options_.retry_writes && !std::holds_alternative<kv::CompactRequest>(write.request)) {
      write.request_id = absl::StrCat(std::max<kv::Revision>(max_seen_revision_, 1), "/",
                                      client_id_, "-", num_started_);
    }
    operation.body = std::move(write);
  }
  num_retries_ = 0;
  world_.loop.After(DrawDuration(random_, options_.latency),
                    [this, index = current_index_] { Send(index); });
  deadline_ = world_.loop.now() + options_.request_timeout;
  if (!is_timer_pending_) CheckDeadline();
}

void Client::Send(size_t index) {
  ReplyCallback done = [this, index](Reply reply) {
    world_.loop.After(
        DrawDuration(random_, options_.latency),
        [this, index, reply = std::move(reply)]() mutable { OnReply(index, std::move(reply)); });
  };
  if (!balancers_.empty()) return SendToBalancer(index, std::move(done));
  Node& node = *nodes_[history_[index].node.value() - 1];
  // A paused process accepts connections but does not respond.
  if (!node.paused()) Deliver(node, history_, index, std::move(done));
}

void Client::SendToBalancer(size_t index, ReplyCallback done) {
  Balancer& balancer = *balancers_[balancer_index_];
  if (balancer.running()) {
    if (token_expiry_ <= world_.loop.now()) token_expiry_ = world_.loop.now() + options_.token_ttl;
    balancer.StartCall(index, std::move(done), {options_.request_timeout, token_expiry_});
  } else {
    done(EmptyReply(history_[index], Outcome::kRejected));
  }
}

void Client::CheckDeadline() {
  is_timer_pending_ = awaiting_reply_;
  if (!awaiting_reply_) return;
  const absl::Duration remaining = deadline_ - world_.loop.now();
  if (remaining > absl::ZeroDuration())
    return world_.loop.After(remaining, [this] { CheckDeadline(); });
  const size_t timed_out_index = current_index_;
  is_timer_pending_ = false;
  world_.coverage.Hit(CoveragePoint::kClientTimedOut);
  TryComplete(timed_out_index, Outcome::kAmbiguous);
  for (const auto& balancer : balancers_) balancer->Cancel(timed_out_index);
}

void Client::OnReply(size_t index, Reply reply) {
  if (!awaiting_reply_ || index != current_index_)
    world_.coverage.Hit(CoveragePoint::kLateResponse);
  if (!TryComplete(index, OutcomeOf(reply))) return;
  const bool succeeded = OutcomeOf(reply) == Outcome::kOk;
  if (auto* const write = std::get_if<WriteReply>(&reply)) {
    // Even if the last attempt was rejected, an earlier attempt may have executed.
    const bool has_request_id = !std::get<WriteOperation>(history_[index].body).request_id.empty();
    if (has_request_id && num_retries_ > 0 && write->outcome == Outcome::kRejected)
      write->outcome = Outcome::kAmbiguous;
    if (succeeded) max_write_revision_ = std::max(max_write_revision_, write->result.revision);
    if (succeeded) max_seen_revision_ = std::max(max_seen_revision_, write->result.revision);
    std::get<WriteOperation>(history_[index].body).reply = std::move(*write);
  } else {
    auto& read = std::get<ReadReply>(reply);
    if (succeeded && read.revision < max_write_revision_)
      world_.coverage.Hit(CoveragePoint::kStaleReadServed);
    if (succeeded) max_seen_revision_ = std::max(max_seen_revision_, read.revision);
    std::get<ReadOperation>(history_[index].body).reply = std::move(read);
  }
}

bool Client::TryRetry(Outcome outcome) {
  const auto* const write = std::get_if<WriteOperation>(&history_[current_index_].body);
  if (!active_ || write == nullptr || num_retries_ == kMaxRetries) return false;
  if (write->request_id.empty() && (outcome != Outcome::kRejected || balancers_.empty()))
    return false;
  ++num_retries_;
  node_index_ = random_.Below(nodes_.size());
  history_[current_index_].node = nodes_[node_index_]->id();
  if (!balancers_.empty()) balancer_index_ = random_.Below(balancers_.size());
  world_.loop.After(DrawDuration(random_, kMeanRetryDelay), [this, index = current_index_] {
    if (awaiting_reply_ && index == current_index_) Send(index);
  });
  deadline_ = world_.loop.now() + options_.request_timeout;
  if (!is_timer_pending_) CheckDeadline();
  return true;
}

bool Client::TryComplete(size_t index, Outcome outcome) {
  if (!awaiting_reply_ || index != current_index_) return false;
  if (outcome != Outcome::kOk && TryRetry(outcome)) return false;
  awaiting_reply_ = false;
  world_.Record(
      history_[index].node, "response",
      {{"client", static_cast<uint64_t>(client_id_)}, {"outcome", static_cast<uint64_t>(outcome)}});
  if (outcome == Outcome::kOk) {
    ++num_succeeded_;
    history_[index].completion_time = world_.loop.now();
  } else {
    // Switch endpoints after a failure.
    node_index_ = random_.Below(nodes_.size());
    if (!balancers_.empty()) balancer_index_ = random_.Below(balancers_.size());
  }
  if (active_)
    ScheduleNextOperation(outcome == Outcome::kRejected ? kMeanRetryDelay : options_.think_time);
  return true;
}

std::string Client::RandomKey() {
  return absl::StrCat("k", random_.Below(static_cast<uint64_t>(options_.num_keys)));
}

std::string Client::NextValue() {
  std::string value = absl::StrCat(client_id_, "-", ++num_generated_values_, "-");
  value.append(random_.Between(0, options_.max_value_bytes), 'x');
  return value;
}

kv::Request Client::RandomWrite() {
  if (options_.compaction_fraction > 0 && random_.Chance(options_.compaction_fraction)) {
    return kv::CompactRequest{
        std::max<int64_t>(1, max_write_revision_ - static_cast<int64_t>(random_.Below(16)))};
  }
  const uint64_t kind = random_.Below(10);
  if (kind < 6) {
    kv::PutRequest put;
    put.key = RandomKey();
    put.value = NextValue();
    put.prev_kv = random_.Chance(0.3);
    return put;
  }
  if (kind < 8) return RandomTxn();
  kv::DeleteRangeRequest delete_range;
  delete_range.key = RandomKey();
  if (kind == 9) delete_range.range_end.push_back('l');  // All client keys sort before "l".
  delete_range.prev_kv = random_.Chance(0.5);
  return delete_range;
}

kv::TxnRequest Client::RandomTxn() {
  kv::TxnRequest txn;
  const std::string key = RandomKey();
  kv::Compare compare;
  compare.key = key;
  compare.target = static_cast<kv::CompareTarget>(random_.Below(3));  // version, create, mod
  compare.result = static_cast<kv::CompareResult>(random_.Below(4));
  compare.number =
      compare.target == kv::CompareTarget::kVersion
          ? static_cast<int64_t>(random_.Below(4))
          : std::max<int64_t>(0, max_write_revision_ - static_cast<int64_t>(random_.Below(8)));
  if (options_.compares_values && random_.Chance(0.5)) {
    compare.target = kv::CompareTarget::kValue;
    compare.number = 0;
    compare.value = NextValue();
  } else if (random_.Chance(0.3)) {
    compare.range_end.push_back('l');  // Exceeds a small allowance.
  }
  txn.compare.push_back(compare);
  kv::PutRequest put;
  put.key = key;
  put.value = NextValue();
  put.prev_kv = true;
  txn.success.emplace_back(put);
  txn.success.emplace_back(RandomRead());
  kv::DeleteRangeRequest delete_range;
  delete_range.key = RandomKey();
  txn.failure.emplace_back(RandomRead());
  if (random_.Chance(0.5)) txn.failure.emplace_back(delete_range);
  // Reads inside a transaction use the transaction's revision.
  for (auto* branch : {&txn.success, &txn.failure}) {
    for (kv::Operation& operation : *branch) {
      if (auto* range = std::get_if<kv::RangeRequest>(&operation)) {
        range->revision = 0;
        range->serializable = false;
      }
    }
  }
  return txn;
}

kv::RangeRequest Client::RandomRead() {
  kv::RangeRequest read;
  read.key = RandomKey();
  if (random_.Chance(0.3)) read.range_end = std::string(1, '\0');
  if (random_.Chance(0.2)) read.limit = static_cast<int64_t>(random_.Between(1, 4));
  read.count_only = random_.Chance(0.05);
  read.keys_only = random_.Chance(0.05);
  if (max_write_revision_ > 2 && random_.Chance(0.1)) {
    read.revision =
        static_cast<kv::Revision>(random_.Between(2, static_cast<uint64_t>(max_write_revision_)));
  }
  read.serializable = random_.Chance(options_.serializable_fraction);
  return read;
}

}  // namespace synod::sim
