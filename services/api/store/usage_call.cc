#include "services/api/store/usage_call.h"

#include <algorithm>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "services/api/store/store_query.h"
#include "services/api/wire/error_table.h"
#include "services/store/kv/read/usage.h"

namespace synod::api {
namespace {

constexpr size_t kDefaultUsageChildren = 100;
constexpr size_t kMaxUsageChildren = 1000;
constexpr size_t kMaxUsageNameBytes = 2 << 20;  // For all children of a response.
constexpr size_t kMaxDelimiterBytes = 16;
constexpr absl::Duration kMaxUsageDuration = absl::Minutes(10);

kv::ChildName ChildIn(const storepb::UsageRequest& query, absl::string_view key) {
  return kv::ChildOf(key, query.prefix().size(), query.delimiter());
}

kv::Span KeysOfQuery(const storepb::UsageRequest& query) {
  return {std::max({query.prefix(), query.start(), std::string(1, '\0')}),
          etcd::PrefixEnd(query.prefix())};
}

kv::Span KeysOfChild(const storepb::UsageRequest& query, const std::string& name) {
  const bool is_key = ChildIn(query, name).kind == kv::ChildName::Kind::kKey;
  return {std::max(name, query.start()), is_key ? name + '\0' : etcd::PrefixEnd(name)};
}

// Returns, in order, up to `limit` parts of `keys` that `user` may read. An empty name stands for a
// caller without restrictions.
std::vector<kv::Span> ReadableSpans(const kv::ReadView& view, const std::string& user,
                                    const kv::Span& keys, size_t limit = SIZE_MAX) {
  if (keys.empty()) return {};
  if (user.empty()) return {keys};
  const kv::User* const found = view.auth().FindUser(user);
  if (found == nullptr) return {};
  return view.auth()
      .PermittedKeys(*found, kv::PermissionType::kRead)
      .Clip(keys)
      .Within(keys, limit);
}

kv::ChildUsage ToChildUsage(const storepb::Size& size, const std::string& name = "") {
  return {name, size.keys(), size.live_bytes(), size.history_bytes()};
}

void AddUsage(const kv::ChildUsage& usage, storepb::Size& sum) {
  sum.set_keys(sum.keys() + usage.keys);
  sum.set_live_bytes(sum.live_bytes() + usage.live_bytes);
  sum.set_history_bytes(sum.history_bytes() + usage.history_bytes);
}

// Selects the children of a response from a sequence in key order.
class ChildSelector {
 public:
  explicit ChildSelector(const storepb::UsageRequest& query) : query_(query) {}

  // Returns false if no further children are needed.
  bool Add(const kv::ChildUsage& child) {
    const bool is_full = heap_.size() >= std::max(query_.limit(), 1u);
    if (is_full && query_.in_key_order()) {
      response_.set_next_start(child.name);
      return false;
    }
    AddUsage(child, *response_.mutable_total());
    if (is_full) {
      response_.set_omitted_children(response_.omitted_children() + 1);
      if (!IsLarger(child, heap_.front())) return true;
      std::ranges::pop_heap(heap_, IsLarger);
      heap_.pop_back();
    }
    heap_.push_back(child);
    std::ranges::push_heap(heap_, IsLarger);
    return true;
  }

  storepb::UsageResponse Finish() && {
    std::ranges::sort(heap_, [this](const auto& a, const auto& b) {
      return query_.in_key_order() ? a.name < b.name : IsLarger(a, b);
    });
    for (const kv::ChildUsage& usage : heap_) {
      const kv::ChildName::Kind kind = ChildIn(query_, usage.name).kind;
      storepb::UsageResponse::Child& child = *response_.add_children();
      child.set_prefix(usage.name);
      child.set_is_key(kind == kv::ChildName::Kind::kKey);
      child.set_is_truncated(kind == kv::ChildName::Kind::kTruncated);
      AddUsage(usage, *child.mutable_size());
    }
    return std::move(response_);
  }

 private:
  static bool IsLarger(const kv::ChildUsage& a, const kv::ChildUsage& b) {
    const int64_t difference = a.live_bytes + a.history_bytes - b.live_bytes - b.history_bytes;
    return difference != 0 ? difference > 0 : a.name < b.name;
  }

  const storepb::UsageRequest& query_;
  std::vector<kv::ChildUsage> heap_;  // The smallest child is at the front.
  storepb::UsageResponse response_;
};

// The methods appear in the order in which they run.
class UsageQuery {
 public:
  UsageQuery(Call* call, const storepb::UsageRequest* request, StoreReads* reads)
      : call_(*call), request_(*request), query_(call, reads, [this] { Start(); }) {}

  // A user who may read only a part of the prefix gets the usage of that part.
  void Start() {
    call_.Authorize({.access = {.level = kv::RequiredAccess::Level::kAuthenticated}},
                    [this] { StartFirstRound(); });
  }

 private:
  struct Candidate {
    storepb::Size size;
    std::set<std::string> reporting_shards;
  };
  enum class Holders : uint8_t { kOwners, kOwnersAndPreviousOwners };

  void StartFirstRound() {
    const std::shared_ptr<const kv::ReadView> view = call_.backend().View();
    const kv::Span keys = KeysOfQuery(request_);
    restricted_user_.clear();
    const kv::RequiredAccess all_keys{.level = kv::RequiredAccess::Level::kAuthenticated,
                                      .keys = {{kv::PermissionType::kRead, keys}}};
    const absl::Status denial = call_.authorizer().Authorize(all_keys, *view, [] { return false; });
    if (!denial.ok()) {
      const absl::StatusOr<kv::Principal> principal = call_.authorizer().Authenticate(view->auth());
      if (!principal.ok() || ReadableSpans(*view, principal->user, keys, 1).empty())
        return call_.Fail(denial);
      restricted_user_ = principal->user;
    }
    map_version_ = ShardMapOf(*view).version();
    const std::set<std::string> shards = ShardsOf(*view, keys, Holders::kOwnersAndPreviousOwners);
    if (shards.empty()) return RespondToQuery(call_, response_, view->revision());
    // Gives the shards the current map and users, and quickly detects one that is down.
    query_.Align({shards.begin(), shards.end()}, [this, shards](kv::Revision) {
      StoreQuery::Requests requests;
      for (const std::string& shard : shards) RequestFor(shard, requests);
      query_.ReadFromShards(std::move(requests), std::bind_front(&UsageQuery::OnFirstRound, this),
                            kMaxUsageDuration);
    });
  }

  void OnFirstRound(const StoreQuery::Responses& responses) {
    const std::shared_ptr<const kv::ReadView> view = call_.backend().View();
    candidates_.clear();
    summary_.Clear();
    std::set<std::string> incomplete_shards;
    for (const auto& [shard, response] : responses) {
      AddToSummary(response.usage());
      if (response.usage().omitted_children() > 0) incomplete_shards.insert(shard);
    }
    if (responses.size() > 1 && !incomplete_shards.empty()) {
      if (ShardMapOf(*view).version() != map_version_) return query_.Restart();
      // Add each child that contains a range, because it can be large although each shard's part is
      // small.
      for (const shardpb::Range& range : ShardMapOf(*view).ranges()) {
        if (absl::StartsWith(range.prefix(), request_.prefix()))
          candidates_.try_emplace(std::string(ChildIn(request_, range.prefix()).name));
      }
    }
    AddCandidates(responses);
    StoreQuery::Requests requests;
    for (const auto& [name, candidate] : candidates_) {
      for (const std::string& shard :
           ShardsOf(*view, KeysOfChild(request_, name), Holders::kOwnersAndPreviousOwners)) {
        if (!incomplete_shards.contains(shard) || candidate.reporting_shards.contains(shard))
          continue;
        shardpb::UsageRequest& request = RequestFor(shard, requests);
        request.add_children(name);
        request.mutable_query()->set_limit(static_cast<uint32_t>(request.children_size()));
      }
    }
    query_.ReadFromShards(std::move(requests), std::bind_front(&UsageQuery::OnSecondRound, this),
                          kMaxUsageDuration);
  }

  void OnSecondRound(const StoreQuery::Responses& responses) {
    AddCandidates(responses);
    int64_t unreported_children = summary_.omitted_children();
    for (const auto& [shard, response] : responses)
      unreported_children -= response.usage().children_size();
    ChildSelector selector(request_);
    for (const auto& [name, candidate] : std::exchange(candidates_, {})) {
      if (!candidate.reporting_shards.empty() && !selector.Add(ToChildUsage(candidate.size, name)))
        break;
    }
    response_ = std::move(selector).Finish();
    if (!request_.in_key_order()) *response_.mutable_total() = summary_.total();
    response_.set_omitted_children(response_.omitted_children() +
                                   std::max<int64_t>(unreported_children, 0));
    LowerNextStart(summary_.next_start(), response_);
    response_.set_revision(summary_.revision());
    response_.set_is_restricted(!restricted_user_.empty());
    if (const auto view = call_.backend().View(); etcd::HasShards(ShardMapOf(*view))) {
      for (storepb::UsageResponse::Child& child : *response_.mutable_children()) {
        const auto owners =
            ShardsOf(*view, KeysOfChild(request_, child.prefix()), Holders::kOwners);
        child.mutable_shards()->Assign(owners.begin(), owners.end());
      }
    }
    RespondToQuery(call_, response_, response_.revision());
  }

  // Considers only the keys that the caller may read.
  std::set<std::string> ShardsOf(const kv::ReadView& view, const kv::Span& keys,
                                 Holders holders) const {
    std::set<std::string> shards;
    for (const auto& part : etcd::SplitAtRanges(ShardMapOf(view), keys.lower, keys.upper)) {
      if (ReadableSpans(view, restricted_user_, {part.lower, part.upper}, 1).empty()) continue;
      shards.emplace(etcd::ShardFor(part.range));
      if (holders == Holders::kOwnersAndPreviousOwners && part.range != nullptr &&
          part.range->phase() == shardpb::Range::MOVED) {
        shards.insert(part.range->other());
      }
    }
    return shards;
  }

  // Adds the request if necessary.
  shardpb::UsageRequest& RequestFor(const std::string& shard,
                                    StoreQuery::Requests& requests) const {
    shardpb::UsageRequest& request = *requests[shard].mutable_usage();
    if (request.has_query()) return request;
    *request.mutable_query() = request_;
    request.set_map_version(map_version_);
    request.set_restricted_user(restricted_user_);
    return request;
  }

  void AddToSummary(const storepb::UsageResponse& part) {
    AddUsage(ToChildUsage(part.total()), *summary_.mutable_total());
    summary_.set_omitted_children(summary_.omitted_children() + part.omitted_children());
    summary_.set_revision(std::max(summary_.revision(), part.revision()));
    LowerNextStart(part.next_start(), summary_);
  }

  void AddCandidates(const StoreQuery::Responses& responses) {
    for (const auto& [shard, response] : responses) {
      for (const storepb::UsageResponse::Child& child : response.usage().children()) {
        Candidate& candidate = candidates_[child.prefix()];
        candidate.reporting_shards.insert(shard);
        AddUsage(ToChildUsage(child.size()), candidate.size);
      }
    }
  }

  static void LowerNextStart(const std::string& start, storepb::UsageResponse& response) {
    if (!start.empty() && (response.next_start().empty() || start < response.next_start()))
      response.set_next_start(start);
  }

  Call& call_;
  const storepb::UsageRequest& request_;
  StoreQuery query_;
  storepb::UsageResponse response_;
  std::string restricted_user_;  // Empty if the caller may read the whole prefix.
  int64_t map_version_ = 0;
  storepb::UsageResponse summary_;               // Combines the first round, without the children.
  std::map<std::string, Candidate> candidates_;  // By name.
};

void Usage(Call& call, storepb::UsageRequest& request, StoreReads* reads) {
  if (request.delimiter().size() > kMaxDelimiterBytes) {
    return call.Fail(absl::InvalidArgumentError(
        absl::StrCat("synod: the delimiter is longer than ", kMaxDelimiterBytes, " bytes")));
  }
  request.DiscardUnknownFields();  // The request is copied for each shard.
  if (request.delimiter().empty()) request.set_delimiter("/");
  const size_t max_name_bytes = request.prefix().size() + kv::kMaxChildNameBytes;
  if (request.start().size() > max_name_bytes)
    return call.Fail(
        absl::InvalidArgumentError("synod: start is longer than the name of any child"));
  request.set_limit(static_cast<uint32_t>(
      std::min({request.limit() > 0 ? request.limit() : kDefaultUsageChildren, kMaxUsageChildren,
                std::max<size_t>(kMaxUsageNameBytes / max_name_bytes, 1)})));

  call.Own<UsageQuery>(&call, &request, reads).Start();
}

}  // namespace

ShardResult ReadShardUsage(const shardpb::Request& request, const kv::ReadView& view,
                           kv::ReadLimits limits) {
  const shardpb::UsageRequest& usage = request.usage();
  const storepb::UsageRequest& query = usage.query();
  // Under one map, exactly one shard counts each version.
  if (ShardMapOf(view).version() != usage.map_version()) return StaleMapError();
  kv::UsageQuery walk{.prefix_bytes = query.prefix().size(),
                      .delimiter = query.delimiter(),
                      .bounds = {view.revision(), view.compact_revision()}};
  if (usage.children().empty())
    walk.spans = ReadableSpans(view, usage.restricted_user(), KeysOfQuery(query));
  for (const std::string& child : usage.children()) {
    for (kv::Span& span : ReadableSpans(view, usage.restricted_user(), KeysOfChild(query, child)))
      walk.spans.push_back(std::move(span));
  }
  ChildSelector selector(query);
  const kv::Error error = view.ReadVersions(limits, [&](const kv::Versions& versions) {
    return kv::WalkUsage(versions, walk, limits.is_cancelled,
                         [&](const kv::ChildUsage& child) { return selector.Add(child); });
  });
  if (error == kv::Error::kCompacted) return StaleMapError();  // A newer view needs less history.
  if (error != kv::Error::kNone) return ToStatus(error);
  shardpb::Response response;
  *response.mutable_usage() = std::move(selector).Finish();
  response.mutable_usage()->set_revision(view.revision());
  return response;
}

void RegisterUsageCall(const CallRegistry& calls, StoreReads* reads) {
  calls.Add(Method::kUsage, Usage, {}, reads);
}

}  // namespace synod::api
