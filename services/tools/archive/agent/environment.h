// The settings of the backup agent, and its interfaces to the outside.
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_ENVIRONMENT_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_ENVIRONMENT_H_

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/base/random.h"
#include "common/log/logger.h"
#include "services/tools/archive/keys.h"
#include "services/tools/archive/layout.h"
#include "services/tools/archive/object_store.h"
#include "synod/store/v1/store.pb.h"

namespace synod::archive {

// The cluster that is backed up. Each call may reach another member, or even another cluster. The
// methods block and return the errors of the RPCs.
//
// Thread-safe.
class Source {
 public:
  virtual ~Source() = default;

  virtual absl::StatusOr<store::v1::ChangesResponse> Changes(
      const store::v1::ChangesRequest& request) = 0;
  virtual absl::StatusOr<store::v1::ListLeasesResponse> ListLeases(
      const store::v1::ListLeasesRequest& request) = 0;
  virtual absl::Status RecordBackup(kv::Revision revision) = 0;

  // Streams a snapshot, whose last chunk is its SHA-256 hash, and returns the UUID of its cluster.
  // Only one call may be in progress.
  using ChunkSink = absl::FunctionRef<absl::Status(kv::Revision revision, absl::string_view chunk)>;
  virtual absl::StatusOr<std::string> Snapshot(ChunkSink sink) = 0;
  // Makes the current and all later calls of Snapshot() fail.
  virtual void CancelSnapshots() = 0;
};

// Returns a request without a cursor, which asks whether the cluster still has `history_mark`.
inline store::v1::ChangesRequest RollbackProbe(Mark history_mark) {
  store::v1::ChangesRequest request;
  request.mutable_history_mark()->set_revision(history_mark.revision);
  request.mutable_history_mark()->set_time_ms(history_mark.time_ms);
  return request;
}

// A failed read does not indicate damage. The agent retries it for this long, and then continues
// without the object.
inline constexpr absl::Duration kMaxUnreadableTime = absl::Minutes(10);

struct AgentOptions {
  std::vector<Recipient> recipients = {};        // If empty, the objects are not encrypted.
  std::optional<absl::Duration> retention = {};  // If unset, the archive's policy decides.
  bool change_policy = false;                    // The two settings above replace that policy.
  absl::Duration base_interval = absl::Hours(24);
  absl::Duration upload_interval = absl::Seconds(5);

  // The sizes are measured before compression.
  size_t object_bytes = 8 << 20;  // Only a single page of changes makes an object larger.
  size_t max_buffered_bytes = 64 << 20;
  // A base is due once the changes since the last base exceed both this size and that of the base.
  int64_t min_bytes_between_bases = 256 << 20;

  // The longest time between two segments of an idle cluster.
  absl::Duration max_idle_interval() const { return 60 * upload_interval; }
  // A working agent stays within this distance of the present.
  absl::Duration max_lag() const { return std::max(absl::Minutes(1), 2 * upload_interval); }
};

// The dependencies that the parts of the agent share. The referenced objects must outlive the
// agent.
struct AgentEnvironment {
  AgentOptions options;
  Source& source;
  ObjectStore& store;
  const Clock& clock;
  Logger& logger;
  std::function<uint64_t()> random = RandomNumber;
  mutable std::atomic<int64_t> cluster_clock_lead_ms = 0;

  // Returns the time on the cluster's clock, which all times in the archive use.
  int64_t NowMillis() const { return absl::ToUnixMillis(clock.Wall()) + cluster_clock_lead_ms; }
  void SetClusterTime(int64_t time_ms) const {
    cluster_clock_lead_ms = time_ms - absl::ToUnixMillis(clock.Wall());
  }
  SeriesId NewSeriesId() const {
    return {NowMillis(), static_cast<int64_t>(random() % kNonceLimit)};
  }
};

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_ENVIRONMENT_H_
