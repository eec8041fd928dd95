// A response message that is encoded as the client reads it, so that its size does not affect the
// node's memory.
//
// Thread safety: used by one thread at a time.
#ifndef SYNOD_SERVICES_API_CALL_PIECEWISE_RESPONSE_H_
#define SYNOD_SERVICES_API_CALL_PIECEWISE_RESPONSE_H_

#include <cstddef>
#include <string>

#include "services/store/kv/read_view.h"

namespace synod::api {

// A piece ends with the first key-value pair or event that brings it to this size.
inline constexpr size_t kResponsePieceBytes = 512 << 10;
// The next piece is read while at most this much is still being sent.
inline constexpr size_t kMaxOverlapBytes = kResponsePieceBytes * 5 / 4;

class PiecewiseResponse {
 public:
  virtual ~PiecewiseResponse() = default;

  // Returns the number of bytes that are left, including the gRPC prefix.
  virtual size_t remaining_bytes() const = 0;
  // Returns the memory needed for this object and its next piece. The result never increases.
  virtual size_t memory_bytes() const = 0;

  // Returns the next bytes, which may be none. `is_original_view` is true if `view` is the one from
  // which the response was sized.
  virtual kv::ReadResult<std::string> NextPiece(const kv::ReadView& view,
                                                bool is_original_view) = 0;

  // Returns the key whose lost value made NextPiece() fail, if any.
  virtual absl::string_view lost_key() const = 0;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_PIECEWISE_RESPONSE_H_
