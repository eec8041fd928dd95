#include "balancer/cluster/streams/delivered_prefix.h"

#include <xxhash.h>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/check.h"

namespace synod::balancer {

void DeliveredPrefix::HashDeleter::operator()(XXH3_state_s* state) const {
  XXH3_freeState(state);
}

DeliveredPrefix::Hash DeliveredPrefix::NewHash() {
  Hash hash(XXH3_createState());
  SYNOD_CHECK(XXH3_128bits_reset(hash.get()) == XXH_OK);
  return hash;
}

DeliveredPrefix::DeliveredPrefix() : hash_(NewHash()) {}

void DeliveredPrefix::Add(absl::string_view bytes) {
  constexpr size_t kHeadBytes = 64;
  absl::StrAppend(&head_, bytes.substr(0, kHeadBytes - head_.size()));
  XXH3_128bits_update(hash_.get(), bytes.data(), bytes.size());
  size_ += bytes.size();
  position_ += bytes.size();
}

void DeliveredPrefix::BeginReplay() {
  position_ = 0;
  replay_hash_ = NewHash();
}

bool DeliveredPrefix::Skip(absl::string_view& bytes) {
  if (!is_skipping()) return true;
  const absl::string_view skipped = bytes.substr(0, size_ - position_);
  if (!absl::StartsWith(skipped, absl::ClippedSubstr(head_, position_, skipped.size())))
    return false;
  XXH3_128bits_update(replay_hash_.get(), skipped.data(), skipped.size());
  if (position_ + skipped.size() == size_ &&
      !XXH128_isEqual(XXH3_128bits_digest(hash_.get()), XXH3_128bits_digest(replay_hash_.get()))) {
    return false;
  }
  position_ += skipped.size();
  bytes.remove_prefix(skipped.size());
  return true;
}

}  // namespace synod::balancer
