// Lets the root serve a Range or RangeStream call that spans shards.
//
// The root first counts the keys, with one call to each shard, and then fetches the pairs one piece
// at a time, as the client reads them. A gRPC message starts with its length, so the shards measure
// a Range response that exceeds one piece before it is sent. While the call waits for a shard, it
// holds neither a thread nor memory that a local read could use.
//
// The bytes of a response do not depend on the shard map, so a balancer can replay the response.
//
// Thread safety: all methods must be called on the call's event loop.
#ifndef SYNOD_SERVICES_API_SHARD_GATHERER_H_
#define SYNOD_SERVICES_API_SHARD_GATHERER_H_

#include <memory>

#include "services/api/call/call.h"
#include "services/store/kv/model/types.h"

namespace synod::api {

// Returns whether `range` may span shards.
inline bool CanGather(const kv::RangeRequest& range) {
  return range.sort_target == kv::SortTarget::kKey;
}

class Gatherer {
 public:
  // `call` must outlive the result and must not have sent anything. `range` is the client's
  // unmodified request. Precondition: CanGather(range).
  static std::unique_ptr<Gatherer> New(Call* call, kv::RangeRequest range);

  virtual ~Gatherer() = default;

  // Sends the whole response and ends the call, which may destroy this object.
  virtual void Start() = 0;
  // Must be called from Call::OnChunkSent().
  virtual void OnChunkSent() = 0;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_SHARD_GATHERER_H_
