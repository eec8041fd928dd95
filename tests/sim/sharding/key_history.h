// The history of all keys of a sharded run, and the checks of what clients observe. LogChecker adds
// each write as soon as its shard has chosen it, so a response is always checked against a history
// that contains its cause. docs/internals/testing.md lists the rules.
//
// Not thread-safe. Owned by a single run.
#ifndef SYNOD_TESTS_SIM_SHARDING_KEY_HISTORY_H_
#define SYNOD_TESTS_SIM_SHARDING_KEY_HISTORY_H_

#include <array>
#include <bitset>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "services/store/kv/model/key_range.h"
#include "tests/sim/checks/history.h"
#include "tests/sim/world/world.h"
#include "tests/support/model/reference_model.h"

namespace synod::sim {

// The workload uses a fixed set of keys, so that the checks can keep their state per key.
inline constexpr size_t kNumKeys = 35;
using KeyMask = std::bitset<kNumKeys>;
const std::array<std::string, kNumKeys>& AllKeys();  // In ascending order.
size_t IndexOfKey(absl::string_view key);
KeyMask MaskOf(kv::KeyRange range);
KeyMask MaskOfPrefix(const std::string& prefix);
std::string DescribeKeys(KeyMask keys);
// Returns a random interval of keys, which usually has a common prefix.
kv::Span DrawSpan(Random& random);

// The ranges that can move. Two are adjacent, one contains another, and one holds the last key.
inline constexpr std::array<const char*, 4> kMovablePrefixes = {"b", "c", "c1", "e"};
bool MaySpanShards(KeyMask keys);

inline constexpr int64_t kMaxLeaseId = 4;

// A client's read or write. All of its attempts share one instance.
struct KeyOperation {
  uint64_t id = 0;
  std::optional<kv::Request> write{};
  kv::RangeRequest read{};  // Unused if `write` is set.
  std::string request_id{};
  KeyMask keys{};
  MonotonicTime start_time{};
  kv::Revision min_revision = 0;  // KeyHistory::AcknowledgedRevision() at `start_time`.
  // The highest revision that its balancer had received from any shard by `start_time`.
  kv::Revision clock_revision = 0;
  kv::Revision aligned_revision = 0;       // ShardedWorld::aligned_revision at `start_time`.
  kv::Revision acknowledged_revision = 0;  // Likewise.
  bool is_aligned = false;                 // The node aligns the shards before and after the write.

  std::optional<kv::Result> result{};  // Set once `shard` has executed the write.
  std::string shard{};
  MonotonicTime success_time = MonotonicTime::InfiniteFuture();  // When the client received it.
  bool is_rejected = false;  // The client was told that the write had no effect.
};

class KeyHistory {
 public:
  struct Event {
    kv::Revision revision = 0;
    std::string text;  // See FormatChange().

    friend bool operator==(const Event&, const Event&) = default;
  };

  explicit KeyHistory(World& world);

  // Executes a write of `keys` in a shard that is at `revision`. All leases are assumed to exist.
  kv::Result Apply(const kv::Request& request, KeyMask keys, kv::Revision revision);
  // Evaluates `request` at its revision, even if that is compacted.
  kv::RangeResponse Read(const kv::RangeRequest& request) const;
  // Returns the changes of `keys` from revision `first` through `last`.
  std::vector<Event> Events(KeyMask keys, kv::Revision first, kv::Revision last,
                            bool with_prev_kv) const;

  // The root's compaction revision.
  kv::Revision compact_revision() const { return compact_revision_; }
  void set_compact_revision(kv::Revision revision) { compact_revision_ = revision; }

  // Records that `keys` were reported as of `revision`. They may change only in later revisions.
  void OnReported(KeyMask keys, kv::Revision revision);
  // Like OnReported(), for a linearizable operation. Later ones must not report a lower revision.
  void OnAcknowledged(KeyMask keys, kv::Revision revision);
  kv::Revision AcknowledgedRevision(KeyMask keys) const;
  // Returns a revision up to the one after AcknowledgedRevision(). It may be compacted.
  kv::Revision DrawPastRevision(KeyMask keys, Random& random) const;

  // These methods check a response that has reached the client.
  void CheckWrite(KeyOperation& operation, const WriteReply& reply);
  void CheckRead(const KeyOperation& operation, const ReadReply& reply);
  // Checks that `events` are all changes of `keys` from revision `first` through `last`.
  void CheckEvents(KeyMask keys, kv::Revision first, kv::Revision last,
                   const std::vector<Event>& events);

 private:
  void CheckOrder(const KeyOperation& operation, kv::Revision revision);

  World& world_;
  kv::ReferenceModel model_;
  std::multimap<kv::Revision, kv::Change> changes_;  // The changes point into `model_`.
  kv::Revision compact_revision_ = 0;
  std::array<kv::Revision, kNumKeys> reported_revisions_{};
  std::array<kv::Revision, kNumKeys> acknowledged_revisions_{};
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_SHARDING_KEY_HISTORY_H_
