#include "tests/lint/wall_clock.h"

#include <algorithm>
#include <array>
#include <sstream>

namespace synod::lint {
namespace {

struct Pattern {
  const char* text;  // Substring to search for.
  const char* description;
};

// In Debian 12's Abseil, timed waits use wall-clock deadlines (see common/base/steady_wait.h).
constexpr std::array kPatterns = {
    Pattern{"absl::Now(", "reads the wall clock"},
    Pattern{"GetCurrentTimeNanos", "reads the wall clock"},
    Pattern{"Wall(", "reads the wall clock"},
    Pattern{"system_clock", "reads the wall clock"},
    Pattern{"high_resolution_clock", "reads the wall clock"},
    Pattern{"CLOCK_REALTIME", "reads the wall clock"},
    Pattern{"gettimeofday", "reads the wall clock"},
    Pattern{"std::time(", "reads the wall clock"},
    Pattern{"time(nullptr", "reads the wall clock"},
    Pattern{"AwaitWithTimeout(", "waits on the wall clock"},
    Pattern{"AwaitWithDeadline(", "waits on the wall clock"},
    Pattern{"WhenWithTimeout(", "waits on the wall clock"},
    Pattern{"WhenWithDeadline(", "waits on the wall clock"},
    Pattern{"NotificationWithTimeout(", "waits on the wall clock"},
    Pattern{"NotificationWithDeadline(", "waits on the wall clock"},
};

// Files and directories that may use the wall clock.
constexpr std::array kAllowedPaths = {
    "common/base/clock.h",                   // The clock abstraction itself.
    "common/tracing/exporter.cc",            // Spans have wall-clock times.
    "services/api/",                         // gRPC deadlines are wall-clock times.
    "services/tools/ctl/",                   // gRPC deadlines.
    "balancer/control/backend_monitor.cc",   // gRPC deadlines.
    "balancer/control/store_connection.cc",  // gRPC deadlines.
    "balancer/admin/admin_server.cc",        // gRPC deadlines.
    "balancer/server/proxy.cc",              // Seeds a random number generator.
    // Computes the age of the cluster, which must be measured across restarts.
    "services/replication/cluster/membership/cluster_identity.cc",
    "services/node/recovery/new_cluster.cc",  // A cluster UUID contains its creation time.
    "services/node/recovery/restore.h",       // The first revision depends on the time of day.
    // The console shows the time of day of samples and events.
    "balancer/admin/state.cc",
    "balancer/control/timeline.cc",
    "services/node/election_recorder.cc",
    // Certificate expiration dates are wall-clock times.
    "balancer/main.cc",
    "balancer/pool_set.cc",
    "common/metrics/metrics_endpoint.cc",  // Also exports the start time of the process.
    "common/tls/certificates.cc",
    "services/node/main.cc",
    "services/node/cluster_clock.h",   // Tokens expire at a time of day.
    "services/node/peer_endpoint.cc",  // Reports that time to the peers.
    // The data of a removed member expires by its modification time, across restarts.
    "services/node/bootstrap.cc",
    "services/node/node.cc",
    // Counts recent rebuilds by the age of their directories.
    "services/node/datadir/rocksdb_state_store.cc",
    "services/tools/archive/",  // Archives record the time of day, and S3 signatures include it.
    "services/replication/cluster/maintenance/time_marker.cc",  // The time index records the time
                                                                // of day.
    // Measure clock skew and the age of backups.
    "services/node/health_monitor.cc",
    "services/replication/peers/peer_service.cc",
};

bool IsAllowed(const std::string& path) {
  return std::any_of(kAllowedPaths.begin(), kAllowedPaths.end(),
                     [&path](const char* prefix) { return path.starts_with(prefix); });
}

}  // namespace

std::vector<std::string> WallClockUses(const SourceTree& tree) {
  std::vector<std::string> violations;
  for (const auto& [path, text] : tree) {
    if (IsAllowed(path)) continue;
    std::istringstream lines(text);
    std::string line;
    for (int line_number = 1; std::getline(lines, line); ++line_number) {
      const std::string code = line.substr(0, line.find("//"));
      for (const Pattern& pattern : kPatterns) {
        if (code.find(pattern.text) == std::string::npos) continue;
        violations.push_back(path + ":" + std::to_string(line_number) + ": " + pattern.text + " " +
                             pattern.description);
      }
    }
  }
  return violations;
}

}  // namespace synod::lint
