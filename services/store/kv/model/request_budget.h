// Tracks how many more bytes a request may return and how many more keys it may examine, so that it
// can neither exhaust memory nor block later writes. A budget that is exceeded stays exceeded.
//
// The budget of a command affects its result, so all replicas must charge the same amounts to it.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_STORE_KV_MODEL_REQUEST_BUDGET_H_
#define SYNOD_SERVICES_STORE_KV_MODEL_REQUEST_BUDGET_H_

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <limits>

#include "absl/strings/string_view.h"
#include "services/store/kv/model/types.h"

namespace synod::kv {

class RequestBudget {
 public:
  // Creates the budget of a local read, which may examine any number of keys.
  explicit RequestBudget(size_t max_response_bytes)
      : RequestBudget(kNewestRules, max_response_bytes, std::numeric_limits<int64_t>::max()) {}

  // Creates the budget of a command. `rules` must outlive the budget.
  RequestBudget(const ClusterVersionRules& rules, size_t max_response_bytes, int64_t max_keys)
      : rules_(rules), remaining_response_bytes_(max_response_bytes), remaining_keys_(max_keys) {}

  // Returns the amounts to pass to ChargeKeys().
  const OperationCosts& costs() const { return rules_.costs; }

  // Deducts the given number of examined keys from the budget. Returns false if the budget is
  // exceeded.
  bool ChargeKeys(int64_t keys) {
    if (keys > remaining_keys_) SetError(Error::kTooManyKeys);
    remaining_keys_ -= keys;
    return error_ == Error::kNone;
  }

  // Like ChargeKeys(), for reading one key and `bytes` bytes of data.
  bool ChargeRead(size_t bytes) {
    return ChargeKeys(std::max(1 + static_cast<int64_t>(bytes / costs().value_bytes_per_key),
                               bytes > costs().value_bytes_per_key ? costs().min_value_read : 0));
  }

  bool FitsInResponse(absl::string_view key, size_t value_bytes) const {
    return CostOf(key, value_bytes) <= remaining_response_bytes_;
  }

  // Charges the budget for adding a key-value pair to the response. Returns false if the budget is
  // exceeded.
  bool ChargeResponse(absl::string_view key, size_t value_bytes) {
    if (!FitsInResponse(key, value_bytes)) SetError(Error::kResponseTooLarge);
    if (error_ == Error::kNone) remaining_response_bytes_ -= CostOf(key, value_bytes);
    return error_ == Error::kNone;
  }

  // Reverts ChargeResponse() for a key-value pair that is removed from the response.
  void RefundResponse(absl::string_view key, size_t value_bytes) {
    remaining_response_bytes_ += CostOf(key, value_bytes);
  }

  // Makes all further charges fail.
  void Exhaust() { SetError(Error::kTooManyKeys); }

  bool is_exceeded() const { return error_ != Error::kNone; }
  // Returns the error for the first limit that was exceeded, or kNone.
  Error error() const { return error_; }
  size_t remaining_response_bytes() const { return remaining_response_bytes_; }

 private:
  size_t CostOf(absl::string_view key, size_t value_bytes) const {
    return rules_.key_value_overhead_bytes + key.size() + value_bytes;
  }
  void SetError(Error error) {
    if (error_ == Error::kNone) error_ = error;
  }

  const ClusterVersionRules& rules_;
  size_t remaining_response_bytes_;
  int64_t remaining_keys_;
  Error error_ = Error::kNone;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_MODEL_REQUEST_BUDGET_H_
