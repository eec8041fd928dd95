// Generates benchmark requests. The request for each type of operation is encoded only once, as a
// template. For each RPC, the template is copied and the keys and values are filled in. By default,
// every value consists of new random bytes, so a server can compress neither a value nor a block of
// values.
#ifndef SYNOD_SERVICES_TOOLS_BENCH_WORKLOAD_H_
#define SYNOD_SERVICES_TOOLS_BENCH_WORKLOAD_H_

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/base/random.h"

namespace synod::bench {

// kKubernetes is an update as the Kubernetes API server sends it: a transaction that puts the key
// if its mod_revision is unchanged, and otherwise gets the key.
enum class Operation { kPut, kGet, kSerializableGet, kRange, kTxn, kKubernetes };
inline constexpr size_t kOperationCount = 6;

// Returns "put", "get", "serializable-get", "range", "txn" or "kubernetes".
absl::string_view NameOf(Operation operation);
// Returns the gRPC method path, such as "/etcdserverpb.KV/Range".
absl::string_view PathOf(Operation operation);

struct WeightedOperation {
  Operation operation;
  double weight;  // Relative to the other weights.
};

// Parses a single operation or a weighted list such as "get=9,put=1". If `text` is malformed,
// returns an InvalidArgument error that lists the valid operations.
absl::StatusOr<std::vector<WeightedOperation>> ParseMix(absl::string_view text);

bool Contains(const std::vector<WeightedOperation>& mix, Operation operation);

// The data that a benchmark reads and writes. Keys are numbered consecutively and have the form
// bench/0000000000.
struct Dataset {
  int64_t first_key = 0;
  int64_t keys = 10'000;
  int64_t value_bytes = 128;
  int64_t range_keys = 100;  // Keys per range request.
  int64_t txn_puts = 100;    // Puts per transaction.
  std::string key_prefix = "bench/";
  bool has_objects = false;  // Values are parts of GenerateObjectText() instead of random bytes.

  std::string KeyOf(int64_t number) const;
  // Returns the number of `key`, or nullopt if the key is not part of the dataset.
  std::optional<int64_t> NumberOf(absl::string_view key) const;
};

// The encoded request for one operation. Immutable and therefore thread-safe.
class RequestTemplate {
 public:
  // A single call must not use more keys than the dataset has.
  RequestTemplate(Operation operation, const Dataset& dataset);

  Operation operation() const { return operation_; }
  // Returns the number of consecutive keys that one call reads or writes.
  int64_t keys_per_call() const { return keys_per_call_; }
  // Returns the minimum size of a response that contains all requested keys.
  size_t min_response_bytes() const { return min_response_bytes_; }
  // Returns the total size of the values that one call writes.
  size_t put_bytes() const { return value_offsets_.size() * value_bytes_; }

  // Returns the request with its gRPC length prefix. The request's keys start at key number
  // `first`, and its values are drawn from `random`. A kKubernetes request expects `mod_revision`.
  std::string BuildFrame(int64_t first, Random& random, int64_t mod_revision = 0) const;

 private:
  struct KeyField {
    size_t offset;      // Offset of the key's digits in frame_.
    int64_t key_delta;  // Key number relative to the call's first key.
  };

  Operation operation_;
  int64_t keys_per_call_ = 1;
  size_t min_response_bytes_ = 1;
  std::string frame_;
  std::vector<KeyField> key_fields_;
  size_t value_bytes_;
  std::string object_text_;            // Empty if the values are random.
  std::vector<size_t> value_offsets_;  // Offsets in frame_.
  size_t revision_offset_ = 0;         // Offset in frame_. Only for kKubernetes.
};

// Describes one call: the request template to use and the key number to start at.
struct CallSpec {
  const RequestTemplate* request = nullptr;
  int64_t first_key = 0;
};

// Generates random calls. Operations are picked according to their weights, and keys are picked
// uniformly. Not thread-safe.
class Workload {
 public:
  // `requests` must have one template per entry of `mix` and must outlive the workload.
  Workload(const std::vector<RequestTemplate>* requests, const std::vector<WeightedOperation>& mix,
           const Dataset& dataset, uint64_t seed);

  CallSpec Next();

 private:
  const std::vector<RequestTemplate>* requests_;
  std::vector<double> cumulative_weights_;  // Prefix sums of the weights.
  int64_t first_key_;
  int64_t key_count_;
  Random random_;
};

}  // namespace synod::bench

#endif  // SYNOD_SERVICES_TOOLS_BENCH_WORKLOAD_H_
