// The clients of a robustness test: readers, writers, watchers, lease holders and, if
// authentication is enabled, an anonymous client. Each client picks a random endpoint for every
// call.
//
// The clients run on their own threads. Only the thread that owns the Workload may call its
// methods.
#ifndef SYNOD_TESTS_E2E_ROBUSTNESS_WORKLOAD_H_
#define SYNOD_TESTS_E2E_ROBUSTNESS_WORKLOAD_H_

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/base/random.h"
#include "tests/e2e/robustness/history.h"
#include "tests/e2e/support/client.h"

namespace synod::e2e {

// All keys written by a robustness test have this prefix, so a watch on the prefix sees every
// revision.
inline constexpr char kKeyPrefix[] = "robustness/";

struct WorkloadOptions {
  // The balancer's endpoint, followed by the endpoints of the nodes.
  std::vector<Endpoint> endpoints;
  // The current revision of the store.
  int64_t start_revision = 0;
  // Whether writers send request IDs and retry failed writes with the same ID.
  bool use_request_ids = false;
  uint64_t seed = 0;
  std::string key_prefix = kKeyPrefix;
  bool is_sharded = false;  // See History.
};

// Tries a read, a write, a membership change and a watch without an auth token. Returns a
// description of the first request that passed authorization, or an empty string if none did.
std::string FindAnonymousAccessViolation(Client& anonymous);

// Returns `endpoint` without its user and password.
Endpoint WithoutUser(Endpoint endpoint);

// Expects the keys with `prefix`, which are never deleted, to be as they were at some revision of
// `history`, and not before `min_revision`.
void ExpectRestored(const Endpoint& endpoint, const std::string& prefix, const History& history,
                    int64_t min_revision);

class Workload {
 public:
  // Starts the clients.
  explicit Workload(const WorkloadOptions& options);
  ~Workload();

  // Replaces the endpoints and waits for in-flight calls to the previous endpoints to finish.
  void SetEndpoints(const std::vector<Endpoint>& endpoints);

  // The key prefix used by the readers and writers.
  const std::string& operation_key_prefix() const { return operation_key_prefix_; }
  // The number of gets and puts that have succeeded.
  int64_t success_count() const { return success_count_; }
  // The revision of the latest acknowledged put.
  int64_t last_written_revision() const;

  // Waits until neither the watchers nor the event log need the events before `revision`, which may
  // then be compacted. The cluster must be healthy.
  void ReleaseHistory(int64_t revision);

  // Stops the clients and waits until their leases have expired and the watchers have caught up.
  // Returns the recorded history. The cluster must be healthy. Must be called only once.
  History Finish();

 private:
  struct Connection {
    std::shared_ptr<Client> root_client;
    std::shared_ptr<Client> anonymous_client;
  };
  // Returns a random connection. The returned pointer keeps the whole connection list alive, so
  // SetEndpoints() can wait for in-flight calls by waiting for the old list to be destroyed.
  std::shared_ptr<const Connection> PickConnection(Random& random) const;

  void ReadAndWrite(Random random);
  void Write(KeyOperation& operation, int64_t expected_version, Random& random);
  void Watch(size_t watcher, Random random);
  void HoldLeases(Random random);
  void CallAnonymously(Random random);
  void ReportViolation(std::string violation);
  void JoinClients();
  // Causes an event at `min_revision` or later, and returns its revision.
  int64_t PutMarker(int64_t min_revision);
  // Extends the event log through the event at `revision`, and waits for the watchers to reach it.
  void CollectEvents(int64_t revision);

  const WorkloadOptions options_;
  const std::string operation_key_prefix_;
  const std::string lease_key_prefix_;
  std::atomic<int64_t> next_operation_number_ = 1;
  std::atomic<int64_t> success_count_ = 0;
  std::atomic<int64_t> recent_revision_ = options_.start_revision;
  std::vector<WatchEvent> event_log_;
  std::atomic<bool> is_stopping_ = false;
  // Watchers stop when they have received this revision.
  std::atomic<int64_t> final_revision_ = INT64_MAX;
  mutable absl::Mutex mutex_;
  std::shared_ptr<const std::vector<Connection>> connections_ ABSL_GUARDED_BY(mutex_);
  History history_ ABSL_GUARDED_BY(mutex_);
  std::vector<std::thread> client_threads_;
  std::vector<std::thread> watcher_threads_;
};

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_ROBUSTNESS_WORKLOAD_H_
