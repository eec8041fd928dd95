// A simulated client. It sends one operation at a time to a random node or balancer. Every
// operation has a deadline and is recorded in the history.
#ifndef SYNOD_TESTS_SIM_CLIENTS_CLIENT_H_
#define SYNOD_TESTS_SIM_CLIENTS_CLIENT_H_

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "common/base/monotonic_time.h"
#include "common/base/random.h"
#include "tests/sim/checks/history.h"
#include "tests/sim/clients/balancer.h"
#include "tests/sim/clients/deliver.h"
#include "tests/sim/node/node.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

struct ClientOptions {
  absl::Duration think_time = absl::Milliseconds(20);
  absl::Duration latency = absl::Microseconds(200);  // One-way latency to a node.
  absl::Duration request_timeout = absl::Seconds(5);
  int num_keys = 8;
  double read_fraction = 0.5;          // Fraction of operations that are reads.
  double serializable_fraction = 0.1;  // Fraction of reads that are serializable.
  double switch_probability = 0.1;     // Probability of switching endpoints before an operation.
  bool compares_values = false;    // If false, transactions compare only revisions and versions.
  double compaction_fraction = 0;  // Fraction of writes that are compactions.
  size_t max_value_bytes = 64;
  uint64_t max_operations = 0;   // Zero means unlimited.
  bool monotonic_reads = false;  // Reads must not go back to an earlier revision.
  bool retry_writes = false;     // Attaches request IDs to writes and retries them.
  // Lifetime of the auth token. Only calls through a balancer carry a token.
  absl::Duration token_ttl = absl::InfiniteDuration();
};

class Client {
 public:
  // All references must outlive the client. If `balancers` is empty, the client sends requests
  // directly to the nodes.
  struct Deps {
    const std::vector<std::unique_ptr<Node>>& nodes;
    const std::vector<std::unique_ptr<Balancer>>& balancers;
    History& history;
  };

  Client(World& world, const Deps& deps, int client_id, ClientOptions options, Random random);

  void Start();
  // Stops the client after the current operation.
  void Stop() { active_ = false; }

  bool idle() const { return !awaiting_reply_; }
  uint64_t num_succeeded() const { return num_succeeded_; }

 private:
  void ScheduleNextOperation(absl::Duration mean_delay);
  void StartOperation();
  void Send(size_t index);
  void SendToBalancer(size_t index, ReplyCallback done);
  void OnReply(size_t index, Reply reply);
  // Times out the current operation once its deadline has passed.
  void CheckDeadline();
  // Resends the current operation, which failed with `outcome`, or returns false. A write is resent
  // if it has a request ID, or if a balancer has reported that it was not executed.
  bool TryRetry(Outcome outcome);
  // Marks the operation at `index` in the history as complete. Returns false if the operation has
  // already completed or is being retried.
  bool TryComplete(size_t index, Outcome outcome);
  void MaybeSwitchEndpoint();
  kv::Request RandomWrite();
  kv::TxnRequest RandomTxn();
  kv::RangeRequest RandomRead();
  std::string RandomKey();
  std::string NextValue();

  World& world_;
  const std::vector<std::unique_ptr<Node>>& nodes_;
  const std::vector<std::unique_ptr<Balancer>>& balancers_;
  History& history_;
  const int client_id_;
  const ClientOptions options_;
  Random random_;
  bool active_ = false;
  bool awaiting_reply_ = false;
  size_t current_index_ = 0;       // History index of the current operation.
  int num_retries_ = 0;            // Number of retries of the current operation.
  MonotonicTime deadline_;         // Deadline of the current operation.
  bool is_timer_pending_ = false;  // All operations share one deadline timer.
  size_t node_index_ = 0;          // Node to send to if there are no balancers.
  size_t balancer_index_ = 0;      // Balancer to send to.
  MonotonicTime token_expiry_;
  uint64_t num_generated_values_ = 0;
  uint64_t num_started_ = 0;
  uint64_t num_succeeded_ = 0;
  kv::Revision max_write_revision_ = 0;  // Highest revision returned by a write.
  kv::Revision max_seen_revision_ = 0;   // Highest revision returned by any operation.
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CLIENTS_CLIENT_H_
