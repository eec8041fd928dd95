#include "services/api/call/move_conflict_detector.h"

#include <algorithm>
#include <string>
#include <tuple>
#include <variant>

#include "absl/container/inlined_vector.h"
#include "absl/strings/str_cat.h"
#include "common/grpc/server_call.h"

namespace synod::api {
namespace {

constexpr size_t kMaxConflictFieldBytes = 256;

std::string ToConflictField(absl::string_view bytes) {
  return std::string(bytes.substr(0, kMaxConflictFieldBytes));
}

// Any client can claim to be a proxy, so the address of the connection is always included.
std::string ConflictAddress(const MoveConflictDetector::Caller& caller) {
  const std::string client = ProxiedAddress(caller.forwarded_client);
  return absl::StrCat(client, client.empty() ? "" : " via ", caller.host);
}

template <class Request>
void AppendUsedKeys(const Request& request, std::vector<kv::KeyRange>& ranges) {
  if constexpr (std::is_same_v<Request, kv::TxnRequest>) {
    for (const kv::Compare& compare : request.compare)
      ranges.push_back({compare.key, compare.range_end});
    for (const auto* branch : {&request.success, &request.failure}) {
      for (const kv::Operation& operation : *branch)
        std::visit([&](const auto& nested) { AppendUsedKeys(nested, ranges); }, operation);
    }
  } else if constexpr (std::is_same_v<Request, kv::PutRequest>) {
    ranges.push_back({request.key, ""});
  } else if constexpr (std::is_same_v<Request, kv::RangeRequest> ||
                       std::is_same_v<Request, kv::DeleteRangeRequest>) {
    ranges.push_back({request.key, request.range_end});
  }
}

}  // namespace

class MoveConflictDetector::Observation {
 public:
  Observation(const shardpb::ObserveRequest& request, const shardpb::ShardState& state)
      : moving_keys_{request.prefix(), etcd::PrefixEnd(request.prefix())},
        is_root_(state.name() == etcd::kRootShard) {
    destination_keys_.Add(moving_keys_);
    for (const etcd::ShardSegment& segment : etcd::SplitAtRanges(state.map(), "", "")) {
      const absl::string_view owner = etcd::ShardFor(segment.range);
      if (owner == state.name()) source_keys_.Add({segment.lower, segment.upper});
      if (owner == request.destination()) destination_keys_.Add({segment.lower, segment.upper});
    }
  }

  void Record(const Caller& caller, absl::Span<const kv::KeyRange> ranges, bool can_be_gathered) {
    const kv::KeyRange* moving = nullptr;
    const kv::KeyRange* staying = nullptr;
    bool is_local = true;
    for (const kv::KeyRange& range : ranges) {
      const kv::Span span = kv::SpanOf(range);
      if (span.empty()) continue;
      if (!kv::Intersect(span, moving_keys_).empty()) moving = &range;
      if (!destination_keys_.Covers(span)) staying = &range;
      is_local = is_local && source_keys_.Covers(span);
    }
    if (moving == nullptr) return;
    const bool is_gathered_here = can_be_gathered && is_root_;
    // Ignore a call that this shard already rejects, because the move cannot break it.
    if (!is_local && !is_gathered_here) return;
    const bool will_span_shards = staying != nullptr;
    const bool will_be_served_here = will_span_shards && is_gathered_here;
    if (will_span_shards && !can_be_gathered) {
      Count(shardpb::Conflict::SPANS_BOUNDARY, caller, *staying);
    } else if (!will_be_served_here && !caller.is_routed) {
      Count(shardpb::Conflict::BYPASSES_BALANCER, caller, *moving);
    }
  }

  shardpb::Response ToResponse() {
    shardpb::Response response;
    shardpb::Observation& observation = *response.mutable_observe();
    absl::MutexLock lock(&mutex_);
    for (const auto& [id, conflict] : conflicts_) *observation.add_conflicts() = conflict;
    return response;
  }

 private:
  // The kind, the address, the user and the method.
  using ConflictId = std::tuple<shardpb::Conflict::Kind, std::string, std::string, etcd::Method>;

  void Count(shardpb::Conflict::Kind kind, const Caller& caller, kv::KeyRange keys) {
    std::string address = ConflictAddress(caller);
    std::string user = ToConflictField(caller.user);
    absl::MutexLock lock(&mutex_);
    if (conflicts_.size() >= kMaxConflicts &&
        !conflicts_.contains({kind, address, user, caller.method})) {
      address = "other clients";
      user.clear();
    }
    shardpb::Conflict& conflict = conflicts_[{kind, address, user, caller.method}];
    conflict.set_count(conflict.count() + 1);
    if (conflict.count() > 1) return;
    const absl::string_view path = etcd::GetMethodInfo(caller.method).path;
    conflict.set_kind(kind);
    conflict.set_address(std::move(address));
    conflict.set_user(std::move(user));
    conflict.set_method(std::string(path.substr(path.rfind('/') + 1)));
    conflict.set_key(ToConflictField(keys.key));
    conflict.set_range_end(ToConflictField(keys.range_end));
  }

  const kv::Span moving_keys_;
  const bool is_root_;
  kv::KeySet source_keys_;       // Before the move.
  kv::KeySet destination_keys_;  // After the move.
  absl::Mutex mutex_;
  std::map<ConflictId, shardpb::Conflict> conflicts_ ABSL_GUARDED_BY(mutex_);
};

MoveConflictDetector::Scan::~Scan() {
  done_(observation_->ToResponse());
}

void MoveConflictDetector::Scan::Record(const Caller& caller,
                                        absl::Span<const kv::KeyRange> ranges) {
  observation_->Record(caller, ranges, /*can_be_gathered=*/false);
}

MoveConflictDetector::Source::Source(MoveConflictDetector* detector, Report report)
    : detector_(*detector) {
  absl::MutexLock lock(&detector_.mutex_);
  position_ = detector_.sources_.insert(detector_.sources_.end(), std::move(report));
}

MoveConflictDetector::Source::~Source() {
  absl::MutexLock lock(&detector_.mutex_);
  detector_.sources_.erase(position_);
}

void MoveConflictDetector::Record(const Caller& caller, const kv::RangeRequest& range) {
  RecordTogether(caller, {kv::KeyRange{range.key, range.range_end}},
                 range.sort_target == kv::SortTarget::kKey);
}

void MoveConflictDetector::Record(const Caller& caller, const kv::TxnRequest& txn) {
  std::vector<kv::KeyRange> ranges;
  AppendUsedKeys(txn, ranges);
  RecordTogether(caller, ranges);
}

void MoveConflictDetector::Record(const Caller& caller, const kv::Request& request) {
  std::vector<kv::KeyRange> ranges;
  std::visit([&](const auto& alternative) { AppendUsedKeys(alternative, ranges); }, request);
  RecordTogether(caller, ranges);
}

void MoveConflictDetector::RecordTogether(const Caller& caller,
                                          absl::Span<const kv::KeyRange> ranges,
                                          bool can_be_gathered) {
  absl::InlinedVector<std::shared_ptr<Observation>, kMaxObservations> running;
  {
    absl::MutexLock lock(&mutex_);
    RemoveExpired();
    for (const auto& [id, entry] : observations_) running.push_back(entry.observation);
  }
  for (const auto& observation : running) observation->Record(caller, ranges, can_be_gathered);
}

void MoveConflictDetector::Observe(const shardpb::ObserveRequest& request,
                                   const shardpb::ShardState& state,
                                   cluster::ShardCallback<shardpb::Response> done) {
  std::shared_ptr<Scan> scan = TryStartScan(request, state, done);
  if (scan == nullptr) {
    return done(absl::ResourceExhaustedError(
        absl::StrCat("synod: too many moves are being checked (limit ", kMaxObservations,
                     "); try again in ", absl::FormatDuration(kIdleTimeout))));
  }
  scan.reset();  // Sends the response, unless a source still holds the scan.
}

std::shared_ptr<MoveConflictDetector::Scan> MoveConflictDetector::TryStartScan(
    const shardpb::ObserveRequest& request, const shardpb::ShardState& state,
    cluster::ShardCallback<shardpb::Response> done) {
  absl::MutexLock lock(&mutex_);
  RemoveExpired();
  const bool is_new = !observations_.contains(request.id());
  if (is_new && observations_.size() >= kMaxObservations) return nullptr;
  Entry& entry = observations_[request.id()];
  entry.expiry = now_() + kIdleTimeout;
  if (is_new) entry.observation = std::make_shared<Observation>(request, state);
  auto scan = std::make_shared<Scan>(entry.observation, std::move(done));
  if (!is_new) return scan;
  is_active_ = true;
  for (const Source::Report& report : sources_) report(scan);
  return scan;
}

void MoveConflictDetector::RemoveExpired() {
  std::erase_if(observations_,
                [now = now_()](const auto& item) { return item.second.expiry <= now; });
  if (observations_.empty()) is_active_ = false;
}

}  // namespace synod::api
