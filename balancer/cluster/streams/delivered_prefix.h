// Summarizes the part of a response that has been forwarded to the client, so that a *replay* of
// the response from another node can supply the rest. If the replay starts with the same bytes, the
// client receives exactly the replayed response.
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_CLUSTER_STREAMS_DELIVERED_PREFIX_H_
#define SYNOD_BALANCER_CLUSTER_STREAMS_DELIVERED_PREFIX_H_

#include <cstdint>
#include <memory>
#include <string>

#include "absl/strings/string_view.h"

struct XXH3_state_s;

namespace synod::balancer {

class DeliveredPrefix {
 public:
  DeliveredPrefix();

  // Records forwarded bytes. Precondition: !is_skipping().
  void Add(absl::string_view bytes);

  // Must be called before each replay, which starts at the first byte of the response.
  void BeginReplay();
  // Removes from the next `bytes` of the replay what the client already has. Returns false if the
  // replay differs, in which case it must be abandoned.
  bool Skip(absl::string_view& bytes);
  // Returns true until the replay has reproduced the whole prefix.
  bool is_skipping() const { return position_ < size_; }

 private:
  struct HashDeleter {
    void operator()(XXH3_state_s* state) const;
  };
  using Hash = std::unique_ptr<XXH3_state_s, HashDeleter>;
  static Hash NewHash();

  uint64_t size_ = 0;
  uint64_t position_ = 0;  // In the current attempt's response.
  std::string head_;       // The first bytes, which reveal most differences without delay.
  Hash hash_;
  Hash replay_hash_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_STREAMS_DELIVERED_PREFIX_H_
