// What a request may still take: bytes for its answer, and keys to look at. What would take more
// ends early, instead of filling the memory or holding up the writes behind it.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_KV_READ_REQUEST_BUDGET_H_
#define SYNOD_SERVICES_KV_READ_REQUEST_BUDGET_H_

#include <cstddef>
#include <cstdint>
#include <limits>

#include "absl/strings/string_view.h"
#include "services/kv/types.h"

namespace synod::kv {

class RequestBudget {
 public:
  explicit RequestBudget(size_t response_bytes, int64_t keys = kUnlimitedKeys)
      : response_bytes_(response_bytes), keys_(keys), has_key_limit_(keys != kUnlimitedKeys) {}

  // Whether it matters what Look is told. Replicas must then tell it the same.
  bool has_key_limit() const { return has_key_limit_; }

  // False when these are too many: the request must be given up.
  bool ChargeKeys(int64_t keys) {
    if (keys > keys_) SetError(Error::kTooManyKeys);
    keys_ -= keys;
    return error_ == Error::kNone;
  }

  bool Fits(absl::string_view key, absl::string_view value) const {
    return CostOf(key, value) <= response_bytes_;
  }

  // A pair joins the answer. False when it does not fit: the request must be given up.
  bool ChargeResponse(absl::string_view key, absl::string_view value) {
    if (!Fits(key, value)) SetError(Error::kResponseTooLarge);
    if (error_ == Error::kNone) response_bytes_ -= CostOf(key, value);
    return error_ == Error::kNone;
  }
  bool ChargeResponse(const KeyValue& kv) { return ChargeResponse(kv.key, kv.value); }

  // For a pair that was taken and will not be part of the answer after all.
  void RefundResponse(const KeyValue& kv) { response_bytes_ += CostOf(kv.key, kv.value); }

  // What was exceeded first; kNone: nothing.
  Error error() const { return error_; }
  size_t response_bytes() const { return response_bytes_; }

 private:
  static constexpr int64_t kUnlimitedKeys = std::numeric_limits<int64_t>::max();
  // What a pair takes beside its bytes: many small ones take more memory than they have bytes.
  static constexpr size_t kKeyValueOverheadBytes = 128;

  static size_t CostOf(absl::string_view key, absl::string_view value) {
    return kKeyValueOverheadBytes + key.size() + value.size();
  }
  void SetError(Error error) {
    if (error_ == Error::kNone) error_ = error;
  }

  size_t response_bytes_;
  int64_t keys_;
  const bool has_key_limit_;
  Error error_ = Error::kNone;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_READ_REQUEST_BUDGET_H_
