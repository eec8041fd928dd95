#include "tests/lint/include_direction.h"

#include <algorithm>

namespace synod::lint {
namespace {

struct Rule {
  std::string directory;
  // Files under `directory` may always include each other. They may also include the directory
  // trees and individual headers listed here.
  std::vector<std::string> allowed_includes;
};

// The layering described in docs/internals/architecture.md. If several rules match a file, the rule
// for the most specific directory applies.
const std::vector<Rule>& Rules() {
  static const auto& rules = *new std::vector<Rule>{
      {"common", {}},
      {"common/diagnosis", {"common/base", "common/etcd/shard_map.h", "common/tls", "protos"}},
      {"common/etcd",
       {"common/base", "common/grpc", "common/http", "protos/etcd/kv.pb.h",
        "protos/etcd/watch.pb.h", "protos/synod/sharding"}},
      {"common/net", {"common/base", "common/thread", "common/tls"}},
      {"common/tracing", {"common", "protos/synod/tracing"}},
      {"services/paxos", {"common"}},
      {"services/store/kv",
       {"common", "protos/synod/sharding", "services/storage/engine/engine.h"}},
      {"services/store/kv/model", {"common"}},
      {"services/store/kv/command", {"common", "services/store/kv/model"}},
      {"services/store/kv/mvcc",
       {"common", "services/store/kv/model", "services/store/kv/command",
        "services/storage/engine/engine.h", "services/storage/engine/value_record.h"}},
      {"services/store/kv/read",
       {"common", "services/store/kv/model", "services/store/kv/command",
        "services/store/kv/mvcc"}},
      {"services/store/kv/lease",
       {"common", "services/store/kv/model", "services/store/kv/command", "services/store/kv/mvcc",
        "services/store/kv/read"}},
      {"services/store/kv/auth",
       {"common", "services/store/kv/model", "services/store/kv/command", "services/store/kv/mvcc",
        "services/store/kv/read", "services/store/kv/lease", "services/storage/engine/engine.h"}},
      {"services/store/kv/dedup",
       {"common", "services/store/kv/model", "services/store/kv/command", "services/store/kv/mvcc",
        "services/store/kv/read", "services/store/kv/lease", "services/store/kv/auth"}},
      {"services/store/kv/shard",
       {"common", "protos/synod/sharding", "services/store/kv/model", "services/store/kv/command",
        "services/store/kv/mvcc", "services/store/kv/lease", "services/store/kv/auth",
        "services/store/kv/dedup", "services/store/kv/read", "services/storage/engine/engine.h"}},
      {"services/store/kv/standby",
       {"common", "services/store/kv/model", "services/store/kv/command", "services/store/kv/mvcc",
        "services/store/kv/lease", "services/storage/engine/engine.h"}},
      {"services/store/watch", {"common", "protos/synod/sharding", "services/store/kv"}},
      {"services/storage", {"common", "services/paxos"}},
      {"services/replication/group",
       {"common", "services/paxos", "services/storage", "services/store/kv"}},
      {"services/replication/cluster",
       {"common", "protos/synod/sharding", "services/paxos", "services/storage",
        "services/store/kv", "services/replication/group", "services/replication/interface",
        "services/replication/repair"}},
      {"services/replication/interface",
       {"common", "protos/synod/sharding", "services/paxos", "services/store/kv",
        "services/replication/group"}},
      {"services/replication/repair",
       {"common", "services/paxos", "services/storage", "services/store/kv",
        "services/replication/group", "services/replication/interface"}},
      {"services/replication/peers",
       {"common", "protos", "services/paxos", "services/store/kv", "services/replication/group",
        "services/replication/interface", "common/base/xxh3.h"}},
      {"services/store/etcd_snapshot",
       {"common", "protos", "services/store/kv", "services/storage/engine/engine.h"}},
      {"services/api",
       {"common", "protos", "services/store/kv", "services/store/watch",
        "services/replication/group/requests/outcome.h",
        "services/replication/group/requests/timeline.h", "services/replication/interface",
        "services/store/etcd_snapshot/backup_stream.h",
        "services/replication/peers/codec/member_codec.h"}},
      {"services/sharding",
       {"common", "protos", "services/store", "services/replication/interface", "services/api"}},
      {"services/sharding/protocol",
       {"common", "protos", "services/store/kv", "services/replication/interface",
        "services/replication/group/runtime/worker.h"}},
      {"services/node",
       {"common", "protos", "services/paxos", "services/storage", "services/store",
        "services/replication", "services/api", "services/sharding"}},
      {"services/tools/ctl",
       {"common", "protos", "services/store/etcd_snapshot/backup_file.h",
        "services/store/kv/model/key_range.h", "services/node/migration", "services/node/recovery",
        "services/node/bootstrap.h", "services/node/datadir", "services/node/etcd_data_dir.h",
        "services/node/nested_data_dir.h", "services/storage/durable_file.h",
        "services/storage/env.h", "services/storage/log/identity.h", "services/tools/undo",
        "services/tools/archive", "services/tools/conversion/convert.h", "balancer/explain",
        "balancer/config/file_routing.h"}},
      {"services/tools/conversion",
       {"common", "protos", "services/paxos", "services/storage", "services/store/kv",
        "services/node/datadir", "services/node/recovery"}},
      {"services/tools/archive",
       {"common", "protos", "services/store/etcd_snapshot", "services/store/kv",
        "services/storage"}},
      {"services/tools/undo",
       {"common", "protos", "services/tools/archive", "services/store/etcd_snapshot/backup_file.h",
        "services/storage/env.h"}},
      {"services/tools/bench", {"common", "protos"}},
      {"services/node/migration",
       {"common", "protos", "services/storage", "services/store/kv",
        "services/store/etcd_snapshot"}},
      {"services/node/recovery",
       {"common", "services/paxos", "services/storage", "services/store/kv",
        "services/store/etcd_snapshot", "services/replication/group",
        "services/replication/cluster", "services/replication/interface", "services/node/datadir"}},
      {"services/node/datadir",
       {"common", "services/paxos", "services/storage", "services/store/kv",
        "services/replication/group", "services/replication/cluster",
        "services/replication/interface"}},
      {"balancer/overload", {"common"}},
      {"balancer/view", {"common", "balancer/overload"}},
      {"balancer/policies", {"common", "balancer/overload", "balancer/view"}},
      {"balancer/failover", {"common", "balancer/view", "balancer/policies"}},
      {"balancer/proxy",
       {"common", "protos/xds", "balancer/overload", "balancer/view", "balancer/policies",
        "balancer/failover"}},
      {"balancer/cluster/streams", {"common", "protos", "balancer/failover/call_failure.h"}},
      {"balancer/cluster/stages",
       {"common", "protos", "balancer/view", "balancer/policies", "balancer/failover",
        "balancer/cluster/streams/resumable_stream.h"}},
      {"balancer/cluster",
       {"common", "protos", "balancer/view", "balancer/policies", "balancer/failover",
        "balancer/proxy"}},
      {"balancer/server",
       {"common", "protos", "balancer/view", "balancer/policies", "balancer/failover",
        "balancer/proxy", "balancer/cluster"}},
      {"balancer/control/core", {"common", "balancer/view", "balancer/policies"}},
      {"balancer/control",
       {"common", "protos", "balancer/view", "balancer/policies", "balancer/failover"}},
      {"balancer/explain",
       {"common", "protos", "balancer/view", "balancer/policies", "balancer/proxy/request_stages.h",
        "balancer/server/call_matching.h"}},
      {"balancer/admin", {"common", "protos", "balancer"}},
      {"balancer", {"common"}},
  };
  return rules;
}

struct RestrictedLibrary {
  // A header name, or a directory prefix if it ends in a slash.
  std::string header;
  std::vector<std::string> allowed_directories;
};

const std::vector<RestrictedLibrary>& RestrictedLibraries() {
  static const auto& libraries = *new std::vector<RestrictedLibrary>{
      {"common/etcd/", {"common/diagnosis", "common/etcd", "services", "balancer"}},
      {"grpc/",
       {"common/grpc", "services/api", "services/tools/ctl", "balancer/control",
        "balancer/server/local_calls.cc"}},
      {"grpcpp/", {"common/grpc", "services/tools/ctl", "balancer/control", "balancer/admin"}},
      {"google/protobuf/",
       {"common/grpc", "services/replication/peers", "services/api", "services/tools/ctl",
        "services/tools/bench", "balancer/control", "balancer/cluster"}},
      {"rocksdb/", {"services/storage", "services/tools/conversion/old_state.cc"}},
      {"nghttp2/", {"common/http"}},
      {"spdlog/", {"common/log"}},
      {"prometheus/",
       {"common/metrics", "services/replication/group", "services/node", "balancer/admin"}},
  };
  return libraries;
}

// Directories whose code must be deterministic, because simulator runs must be reproducible from a
// seed.
const std::vector<std::string>& DeterministicDirectories() {
  static const auto& directories = *new std::vector<std::string>{"services/paxos",
                                                                 "services/store/kv",
                                                                 "services/store/watch",
                                                                 "services/replication/group",
                                                                 "services/replication/cluster",
                                                                 "services/replication/repair",
                                                                 "services/sharding/protocol",
                                                                 "balancer/cluster/stages",
                                                                 "balancer/cluster/streams",
                                                                 "balancer/overload",
                                                                 "balancer/view",
                                                                 "balancer/policies",
                                                                 "balancer/failover"};
  return directories;
}

const std::vector<std::string>& NondeterministicHeaders() {
  static const auto& headers =
      *new std::vector<std::string>{"chrono",     "condition_variable",
                                    "ctime",      "filesystem",
                                    "fstream",    "future",
                                    "iostream",   "pthread.h",
                                    "random",     "sys/socket.h",
                                    "semaphore",  "stop_token",
                                    "thread",     "time.h",
                                    "fcntl.h",    "unistd.h",
                                    "sys/time.h", "common/thread/thread_worker.h"};
  return headers;
}

bool IsUnder(const std::string& path, const std::string& location) {
  return path == location ||
         (path.starts_with(location) && (location.ends_with('/') || path[location.size()] == '/'));
}

bool IsUnderAny(const std::string& path, const std::vector<std::string>& locations) {
  return std::any_of(locations.begin(), locations.end(),
                     [&](const std::string& location) { return IsUnder(path, location); });
}

const Rule* RuleFor(const std::string& path) {
  const Rule* best = nullptr;
  for (const Rule& rule : Rules()) {
    if (IsUnder(path, rule.directory) &&
        (best == nullptr || best->directory.size() < rule.directory.size())) {
      best = &rule;
    }
  }
  return best;
}

// Returns the path that is matched against the rules. Generated protobuf headers count as part of
// protos/, although their #include lines omit that prefix.
std::string LocationOf(const std::string& header) {
  return header.ends_with(".pb.h") ? "protos/" + header : header;
}

bool IsProjectPath(const std::string& location) {
  return IsUnderAny(location, {"common", "protos", "services", "balancer", "tests"});
}

// Returns the reason why `path` must not include `header`, or an empty string if the include is
// allowed.
std::string FindViolation(const Rule& rule, const std::string& path, const std::string& header) {
  const std::string location = LocationOf(header);
  if (IsProjectPath(location) && !IsUnder(location, rule.directory) &&
      !IsUnderAny(location, rule.allowed_includes)) {
    std::string allowed_list = rule.directory;
    for (const std::string& directory : rule.allowed_includes) allowed_list += ", " + directory;
    return "it may include only " + allowed_list;
  }
  for (const RestrictedLibrary& library : RestrictedLibraries()) {
    if (IsUnder(header, library.header) && !IsUnderAny(path, library.allowed_directories)) {
      std::string allowed_list;
      for (const std::string& directory : library.allowed_directories)
        allowed_list += (allowed_list.empty() ? "" : ", ") + directory;
      return library.header + " is restricted to " + allowed_list;
    }
  }
  if (IsUnderAny(path, DeterministicDirectories()) &&
      IsUnderAny(header, NondeterministicHeaders())) {
    return "this code must be deterministic: no clocks, threads, files, or unseeded randomness";
  }
  return "";
}

}  // namespace

std::vector<std::string> ForbiddenIncludes(const SourceTree& tree) {
  std::vector<std::string> violations;
  for (const auto& [path, text] : tree) {
    const Rule* rule = RuleFor(path);
    if (rule == nullptr) {
      violations.push_back(path + ": no rule for its directory in tests/lint/include_direction.cc");
      continue;
    }
    for (const auto& [line_number, header] : IncludesOf(text)) {
      const std::string violation = FindViolation(*rule, path, header);
      if (violation.empty()) continue;
      violations.push_back(path + ":" + std::to_string(line_number) + ": " + rule->directory +
                           " must not include " + header + " (" + violation + ")");
    }
  }
  return violations;
}

}  // namespace synod::lint
