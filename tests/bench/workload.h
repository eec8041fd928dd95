// What the calls of a load ask for. A request is encoded once; each call writes its keys into a
// copy of it.
#ifndef SYNOD_TESTS_BENCH_WORKLOAD_H_
#define SYNOD_TESTS_BENCH_WORKLOAD_H_

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/base/random.h"

namespace synod::bench {

enum class Operation { kPut, kGet, kSerializableGet, kRange, kTxn };
inline constexpr size_t kOperations = 5;

// "put", "get", "serializable-get", "range" or "txn".
absl::string_view NameOf(Operation operation);
// Of its method: "/etcdserverpb.KV/Range".
absl::string_view PathOf(Operation operation);

struct WeightedOperation {
  Operation operation;
  double weight;  // beside the others'
};

// One operation, or several with their weights: "get=9,put=1". InvalidArgument with what is allowed
// for anything else.
absl::StatusOr<std::vector<WeightedOperation>> ParseMix(absl::string_view text);

// The keys are bench/0000000000 and up.
struct Dataset {
  int64_t first_key = 0;
  int64_t keys = 10'000;
  int64_t value_bytes = 128;
  int64_t range_keys = 100;  // that a range reads
  int64_t txn_puts = 100;    // of one transaction
};

// The request of one operation. Thread-safety: immutable.
class RequestTemplate {
 public:
  // Precondition: no more keys per call than there are.
  RequestTemplate(Operation operation, const Dataset& dataset);

  Operation operation() const { return operation_; }
  // Neighbours that one call reads or writes.
  int64_t keys_per_call() const { return keys_per_call_; }
  // An answer with fewer bytes lacks what was asked for.
  size_t min_response_bytes() const { return min_response_bytes_; }

  // The message for the keys from number `first` on, with gRPC's prefix.
  std::string Frame(int64_t first) const;

 private:
  struct KeyField {
    size_t offset;  // of a key's digits in frame_
    int64_t delta;  // to the number of the call's first key
  };

  Operation operation_;
  int64_t keys_per_call_ = 1;
  size_t min_response_bytes_ = 1;
  std::string frame_;
  std::vector<KeyField> key_fields_;
};

// One call: whose request, and the number of its first key.
struct CallSpec {
  const RequestTemplate* request = nullptr;
  int64_t first_key = 0;
};

// Draws operations by their weights, and keys evenly. Thread-safety: none.
class Workload {
 public:
  // The templates, one for each share, outlive the workload.
  Workload(const std::vector<RequestTemplate>* requests, const std::vector<WeightedOperation>& mix,
           const Dataset& dataset, uint64_t seed);

  CallSpec Next();

 private:
  const std::vector<RequestTemplate>* requests_;
  std::vector<double>
      cumulative_weights_;  // of each request: the sum of the weights through its own
  int64_t first_key_;
  int64_t keys_;
  Random random_;
};

}  // namespace synod::bench

#endif  // SYNOD_TESTS_BENCH_WORKLOAD_H_
