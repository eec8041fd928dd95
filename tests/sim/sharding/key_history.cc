#include "tests/sim/sharding/key_history.h"

#include <algorithm>
#include <limits>

#include "common/base/check.h"
#include "common/etcd/shard_map.h"
#include "tests/sim/checks/change_text.h"
#include "tests/sim/checks/serialize_result.h"
#include "tests/sim/world/format.h"

namespace synod::sim {

const std::array<std::string, kNumKeys>& AllKeys() {
  static const auto* const keys = [] {
    auto* const all = new std::array<std::string, kNumKeys>;
    size_t index = 0;
    for (const char* prefix : {"a", "b", "c", "d", "e"}) {
      for (const char* suffix : {"", "0", "1", "10", "11", "2", "~"})
        all->at(index++) = Concat(prefix, suffix);
    }
    return all;
  }();
  return *keys;
}

size_t IndexOfKey(absl::string_view key) {
  const auto found = std::lower_bound(AllKeys().begin(), AllKeys().end(), key);
  SYNOD_CHECK(found != AllKeys().end() && *found == key) << "unknown key " << key;
  return static_cast<size_t>(found - AllKeys().begin());
}

KeyMask MaskOf(kv::KeyRange range) {
  KeyMask mask;
  for (size_t i = 0; i < kNumKeys; ++i) mask[i] = kv::Contains(range, AllKeys()[i]);
  return mask;
}

KeyMask MaskOfPrefix(const std::string& prefix) {
  return MaskOf({prefix, etcd::PrefixEnd(prefix)});
}

std::string DescribeKeys(KeyMask keys) {
  std::string text;
  for (size_t i = 0; i < kNumKeys; ++i) {
    if (keys[i]) absl::StrAppend(&text, text.empty() ? "" : ",", AllKeys()[i]);
  }
  return text;
}

kv::Span DrawSpan(Random& random) {
  const size_t first = random.Below(kNumKeys - 1);
  const std::string& key = AllKeys()[first];
  if (random.Chance(0.2))
    return {key, AllKeys()[random.Between(first + 1, std::min(first + 12, kNumKeys - 1))]};
  const std::string prefix = key.substr(0, random.Between(1, 2));
  return {prefix, etcd::PrefixEnd(prefix)};
}

bool MaySpanShards(KeyMask keys) {
  return std::ranges::any_of(kMovablePrefixes, [keys](const char* prefix) {
    const KeyMask inside = keys & MaskOfPrefix(prefix);
    return inside.any() && inside != keys;
  });
}

KeyHistory::KeyHistory(World& world) : world_(world) {
  for (int64_t id = 1; id <= kMaxLeaseId; ++id) model_.Apply(kv::LeaseGrantRequest{id, 1});
}

kv::Result KeyHistory::Apply(const kv::Request& request, KeyMask keys, kv::Revision revision) {
  for (size_t i = 0; i < kNumKeys; ++i) {
    if (keys[i] && reported_revisions_[i] > revision) {
      world_.verdict.Fail(Concat("H4: a shard at revision ", revision, " writes ", AllKeys()[i],
                                 ", which was reported as of revision ", reported_revisions_[i]));
    }
  }
  model_.set_revision(revision);
  kv::Result result = model_.Apply(request);
  for (const kv::Change& change : model_.ChangesAt(revision + 1)) {
    if (keys[IndexOfKey(change.kv.key)]) changes_.emplace(revision + 1, change);
  }
  OnReported(keys, result.revision);
  return result;
}

kv::RangeResponse KeyHistory::Read(const kv::RangeRequest& request) const {
  return model_.RangeAt(
      request, request.revision > 0 ? request.revision : std::numeric_limits<kv::Revision>::max());
}

std::vector<KeyHistory::Event> KeyHistory::Events(KeyMask keys, kv::Revision first,
                                                  kv::Revision last, bool with_prev_kv) const {
  std::vector<Event> events;
  for (auto it = changes_.lower_bound(first); it != changes_.end() && it->first <= last; ++it) {
    if (keys[IndexOfKey(it->second.kv.key)])
      events.push_back({it->first, FormatChange(it->second, with_prev_kv)});
  }
  return events;
}

void KeyHistory::OnReported(KeyMask keys, kv::Revision revision) {
  for (size_t i = 0; i < kNumKeys; ++i) {
    if (keys[i]) reported_revisions_[i] = std::max(reported_revisions_[i], revision);
  }
}

void KeyHistory::OnAcknowledged(KeyMask keys, kv::Revision revision) {
  OnReported(keys, revision);
  for (size_t i = 0; i < kNumKeys; ++i) {
    if (keys[i]) acknowledged_revisions_[i] = std::max(acknowledged_revisions_[i], revision);
  }
}

kv::Revision KeyHistory::AcknowledgedRevision(KeyMask keys) const {
  kv::Revision revision = 1;
  for (size_t i = 0; i < kNumKeys; ++i) {
    if (keys[i]) revision = std::max(revision, acknowledged_revisions_[i]);
  }
  return revision;
}

kv::Revision KeyHistory::DrawPastRevision(KeyMask keys, Random& random) const {
  const kv::Revision last = AcknowledgedRevision(keys) + 1;
  const kv::Revision first = std::clamp<kv::Revision>(compact_revision_ - 2, 1, last);
  return first + static_cast<kv::Revision>(random.Between(0, static_cast<uint64_t>(last - first)));
}

void KeyHistory::CheckOrder(const KeyOperation& operation, kv::Revision revision) {
  if (revision < operation.min_revision) {
    world_.verdict.Fail(Concat("W3: operation ", operation.id, " returned revision ", revision,
                               ", but began after revision ", operation.min_revision,
                               " was acknowledged"));
  }
  OnAcknowledged(operation.keys, revision);
}

void KeyHistory::CheckWrite(KeyOperation& operation, const WriteReply& reply) {
  if (reply.outcome == Outcome::kAmbiguous) return;
  if (reply.outcome == Outcome::kRejected || reply.result.error != kv::Error::kNone) {
    // With a request ID, an error describes only one attempt.
    operation.is_rejected = operation.request_id.empty();
    if (operation.is_rejected && operation.result)
      world_.verdict.Fail(Concat("W1: operation ", operation.id, " was executed but rejected"));
    return;
  }
  if (!operation.result ||
      SerializeForComparison(*operation.result) != SerializeForComparison(reply.result)) {
    world_.verdict.Fail(Concat("W2: operation ", operation.id, " has the wrong response"));
  }
  operation.success_time = world_.loop.now();
  CheckOrder(operation, reply.result.revision);
}

void KeyHistory::CheckRead(const KeyOperation& operation, const ReadReply& reply) {
  if (reply.outcome != Outcome::kOk || reply.error == kv::Error::kWrongShard) return;
  kv::RangeRequest request = operation.read;
  if (reply.error != kv::Error::kNone) {
    if (reply.error == kv::Error::kCompacted && request.revision > 0 &&
        request.revision < compact_revision_)
      return;
    if (reply.error == kv::Error::kFutureRevision && request.revision > operation.min_revision)
      return;
    return world_.verdict.Fail(Concat("H5: operation ", operation.id, " cannot read revision ",
                                      request.revision, ": error ", static_cast<int>(reply.error)));
  }
  if (request.revision == 0) {
    request.revision = reply.revision;
    if (!request.serializable) CheckOrder(operation, reply.revision);
  }
  OnReported(operation.keys, std::max(request.revision, reply.revision));
  if (SerializeForComparison(Read(request)) != SerializeForComparison(reply.response)) {
    world_.verdict.Fail(Concat("W2: operation ", operation.id,
                               " did not return the keys of revision ", request.revision));
  }
}

void KeyHistory::CheckEvents(KeyMask keys, kv::Revision first, kv::Revision last,
                             const std::vector<Event>& events) {
  std::vector<Event> expected = Events(keys, first, last, /*with_prev_kv=*/true);
  // A compacted revision may have lost its previous values.
  const std::vector<Event> compacted =
      Events(keys, first, std::min(last, compact_revision_), /*with_prev_kv=*/false);
  for (size_t i = 0; i < std::min(events.size(), compacted.size()); ++i) {
    if (events[i] == compacted[i]) expected[i] = compacted[i];
  }
  OnReported(keys, last);
  if (events == expected) return;
  const auto [received, missed] = std::ranges::mismatch(events, expected);
  world_.verdict.Fail(Concat("W7: in revisions ", first, " to ", last, ", a watcher of ",
                             DescribeKeys(keys), " received ",
                             received == events.end() ? "nothing" : received->text, " instead of ",
                             missed == expected.end() ? "nothing" : missed->text));
}

}  // namespace synod::sim
