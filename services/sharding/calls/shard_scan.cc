#include "services/sharding/calls/shard_scan.h"

#include <algorithm>
#include <memory>
#include <random>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/grpc/outcome.h"
#include "services/api/call/shard_waits.h"
#include "services/api/wire/error_table.h"

namespace synod::sharding {
namespace {

using shardpb::ScanRequest;
using shardpb::ScanResponse;

constexpr absl::Duration kScanRetryDelay = absl::Milliseconds(10);

void AddScanSpan(const ShardScan::Segment& segment, shardpb::Request& request) {
  ScanRequest::Span& span = *request.mutable_scan()->add_spans();
  span.set_lower(segment.keys.lower);
  span.set_upper(segment.keys.upper);
  span.set_revision(segment.revision);
}

// Keeps a balancer from counting the failure of another shard against this node.
absl::Status AsClusterFault(const absl::Status& status) {
  return rpc::WithOutcome(status, rpc::Reason::kUnhealthy, rpc::Execution::kNotExecuted);
}

}  // namespace

ShardScan::ShardScan(const api::AdmittedCall* call, GatherBudgets* budgets, Options options)
    : call_(*call), budgets_(*budgets), options_(std::move(options)) {}

void ShardScan::Open(kv::Revision revision, Mode mode, bool pin, Done done) {
  ReleasePins();
  deadline_ = NewDeadline();
  key_count_ = 0;
  const auto route_at = [this](kv::Revision at) {
    revision_ = at;
    segments_ = {{options_.keys, "", at}};
    Route();
  };
  // Align() needs this first routing, so that it involves only the shards that own the keys.
  route_at(std::max<kv::Revision>(revision, 0));
  if (revision != kAligned) return CheckSegments(mode, pin, std::move(done));
  Align([=, this](kv::Revision aligned) {
    route_at(aligned);
    CheckSegments(mode, pin, done);
  });
}

void ShardScan::Pin(Done done) {
  deadline_ = NewDeadline();
  for (Segment& segment : segments_) segment.is_checked = false;
  CheckSegments(ScanRequest::CHECK, /*pin=*/true, std::move(done));
}

void ShardScan::Next(Mode mode, int64_t limit, size_t max_bytes,
                     std::function<void(ScanResponse)> done) {
  SYNOD_CHECK(!at_end());
  deadline_ = NewDeadline();
  shardpb::Request request = NewRequest(mode);
  *request.mutable_scan()->mutable_options() = options_.pairs;
  request.mutable_scan()->set_limit(limit);
  request.mutable_scan()->set_max_bytes(max_bytes);
  ReadPage(std::move(request), std::move(done));
}

void ShardScan::RenewPins() {
  Requests requests;
  for (const Segment& segment : segments_) {
    if (segment.revision > 0) AddToRequests(segment, ScanRequest::CHECK, /*pin=*/true, requests);
  }
  for (auto& [shard, request] : requests)
    sharding().Call(shard, std::move(request), NewDeadline(), [](auto) {});
}

void ShardScan::ReleasePins() {
  const MonotonicTime deadline = call_.backend().Now() + call_.options().request_timeout;
  for (const std::string& shard : std::exchange(pinned_shards_, {}))
    sharding().Call(shard, NewRequest(ScanRequest::RELEASE), deadline, [](auto) {});
  id_ = 0;
}

MonotonicTime ShardScan::NewDeadline() const {
  return std::min(options_.client_deadline,
                  call_.backend().Now() + call_.options().request_timeout);
}

shardpb::Request ShardScan::NewRequest(Mode mode) const {
  shardpb::Request request;
  ScanRequest& scan = *request.mutable_scan();
  scan.set_mode(mode);
  scan.set_scan_id(id_);
  api::SetClient(call_.client(), request);
  return request;
}

void ShardScan::Route() {
  const std::shared_ptr<const kv::ReadView> view = call_.backend().View();
  // A member that is rebuilding its state may have no map for a while.
  const shardpb::ShardMap& map = api::ShardMapOf(*view);
  for (Segment& segment : std::exchange(segments_, {})) {
    if (segment.is_checked) {
      segments_.push_back(std::move(segment));
      continue;
    }
    auto parts = etcd::SplitAtRanges(map, segment.keys.lower, segment.keys.upper);
    if (options_.pairs.is_descending()) std::ranges::reverse(parts);
    for (etcd::ShardSegment& part : parts) {
      segments_.push_back({{std::move(part.lower), std::move(part.upper)},
                           std::string(etcd::ShardFor(part.range, segment.revision)),
                           segment.revision});
    }
  }
}

void ShardScan::Align(std::function<void(kv::Revision)> done) {
  std::set<std::string> shards;
  for (const Segment& segment : segments_) shards.insert(segment.shard);
  const auto on_aligned = [this, done](const absl::StatusOr<kv::Revision>& revision) {
    if (!revision.ok()) return Fail(AsClusterFault(revision.status()));
    done(*revision);
  };
  sharding().Align({shards.begin(), shards.end()}, deadline_, api::OnLoopOf(call_, on_aligned));
}

void ShardScan::AddToRequests(const Segment& segment, Mode mode, bool pin, Requests& requests) {
  if (pin && id_ == 0) {
    // The ID is random because all members of the root pin views without coordination.
    std::random_device random;
    id_ = std::uniform_int_distribution<uint64_t>(1)(random);
  }
  if (pin) pinned_shards_.insert(segment.shard);
  shardpb::Request& request = requests[segment.shard];
  if (!request.has_scan()) request = NewRequest(mode);
  request.mutable_scan()->set_pin(pin);
  AddScanSpan(segment, request);
}

void ShardScan::CheckSegments(Mode mode, bool pin, Done done) {
  Requests requests;
  for (const Segment& segment : segments_) {
    if (!segment.is_checked) AddToRequests(segment, mode, pin, requests);
  }
  if (requests.empty()) return done();
  const auto results = std::make_shared<std::map<std::string, Result>>();
  const size_t shard_count = requests.size();
  for (auto& [name, request] : requests) {
    Send(name, std::move(request), [=, this, shard = name](Result result) {
      results->emplace(shard, std::move(result));
      if (results->size() == shard_count) OnSegmentsChecked(*results, mode, pin, done);
    });
  }
}

void ShardScan::OnSegmentsChecked(const std::map<std::string, Result>& results, Mode mode, bool pin,
                                  Done done) {
  for (const auto& [shard, result] : results) {
    if (!result.ok()) return Fail(result.status());
  }
  // The rejections are numbered in ascending order of precedence.
  const auto& [rejecting_shard, worst] = *std::ranges::max_element(
      results, {}, [](const auto& entry) { return entry.second->rejection(); });
  std::map<std::string, int> next_span;
  for (Segment& segment : std::exchange(segments_, {})) {
    if (!segment.is_checked && results.at(segment.shard)->rejection() == ScanResponse::NONE) {
      const auto& span = results.at(segment.shard)->spans(next_span[segment.shard]++);
      // An empty segment stays if its shard may be the one that the others must align with.
      if (mode == ScanRequest::COUNT && span.key_count() == 0 &&
          worst->rejection() != ScanResponse::BEHIND) {
        continue;
      }
      segment.is_checked = true;
      segment.revision = span.revision();
      revision_ = std::max(revision_, span.revision());
      key_count_ += span.key_count();
    }
    segments_.push_back(std::move(segment));
  }
  if (worst->rejection() == ScanResponse::NONE) return done();
  OnRejected(rejecting_shard, worst->rejection(), [=, this] { CheckSegments(mode, pin, done); });
}

void ShardScan::ReadPage(shardpb::Request request, std::function<void(ScanResponse)> done) {
  shardpb::Request attempt = request;
  AddScanSpan(segments_.front(), attempt);
  Send(segments_.front().shard, std::move(attempt), [=, this](Result page) {
    if (!page.ok()) return Fail(page.status());
    Segment& segment = segments_.front();
    if (page->rejection() != ScanResponse::NONE) {
      segment.is_checked = false;
      return OnRejected(segment.shard, page->rejection(), [=, this] { ReadPage(request, done); });
    }
    if (page->has_remainder()) {
      segment.keys = {page->remainder().lower(), page->remainder().upper()};
    }
    if (!page->has_remainder() || segment.keys.empty()) segments_.pop_front();
    done(*std::move(page));
  });
}

void ShardScan::Send(const std::string& shard, shardpb::Request request,
                     std::function<void(Result)> done) {
  const auto permit = std::make_shared<MemoryShare>(&budgets_.calls(shard), call_.client());
  const auto on_response = [this, permit, done, span_count = request.scan().spans_size()](
                               absl::StatusOr<shardpb::Response> response) {
    permit->Resize(0);
    Result result = response.ok() ? Result(std::move(*response->mutable_scan()))
                                  : Result(AsClusterFault(response.status()));
    if (result.ok() && result->rejection() == ScanResponse::NONE &&
        result->spans_size() != span_count) {
      result = AsClusterFault(absl::InternalError("synod: a shard sent a malformed response"));
    }
    call_.loop().Post([done, result = std::move(result)]() mutable { done(std::move(result)); });
  };
  api::AwaitResource(
      call_, deadline_, [permit] { return permit->Resize(1); },
      [this, shard, on_response, request = std::move(request)](bool is_permitted) {
        if (is_permitted) return sharding().Call(shard, request, deadline_, on_response);
        on_response(absl::UnavailableError(
            absl::StrCat("synod: too many reads are waiting for shard ", shard)));
      });
}

void ShardScan::OnRejected(const std::string& shard, ScanResponse::Rejection rejection,
                           Done retry) {
  if (rejection == ScanResponse::COMPACTED) return Fail(api::ToStatus(kv::Error::kCompacted));
  // Stop before the deadline, so that the error names the move instead of a timeout.
  if (call_.backend().Now() + 2 * kScanRetryDelay >= deadline_) {
    return Fail(AsClusterFault(
        absl::UnavailableError(absl::StrCat("synod: timed out waiting for a range of shard ", shard,
                                            " to finish moving; see `synodctl shard list`"))));
  }
  const auto route_and_retry = [this, retry] {
    Route();
    retry();
  };
  if (rejection != ScanResponse::BEHIND) {
    call_.loop().AddTimer(kScanRetryDelay, route_and_retry);
    return;
  }
  Align([this, route_and_retry](kv::Revision aligned) {
    if (aligned < revision_) return Fail(api::ToStatus(kv::Error::kFutureRevision));
    route_and_retry();
  });
}

void ShardScan::Fail(const absl::Status& status) const {
  const auto on_error = options_.on_error;  // The callback may destroy `options_`.
  on_error(call_.cancelled() ? api::ToStatus(kv::Error::kCancelled) : status);
}

}  // namespace synod::sharding
