// Base class of Range and RangeStream, which lets the root serve a read that spans shards.
//
// The root first counts the keys, with one call to each shard, and then fetches the pairs one piece
// at a time, as the client reads them. A gRPC message starts with its length, so the shards measure
// a Range response that exceeds one piece before it is sent. While the call waits for a shard, it
// holds neither a thread nor memory that a local read could use.
//
// The bytes of a response do not depend on the shard map, so a balancer can replay the response.
//
// Thread safety: same as Call.
#ifndef SYNOD_SERVICES_API_SHARD_GATHERER_H_
#define SYNOD_SERVICES_API_SHARD_GATHERER_H_

#include <memory>

#include "services/api/call/call.h"
#include "services/kv/model/types.h"

namespace synod::api {

// Returns whether `range` may span shards.
inline bool CanGather(const kv::RangeRequest& range) {
  return range.sort_target == kv::SortTarget::kKey;
}

class GatherCall : public Call {
 public:
  GatherCall(const LoopEnvironment& environment, Method method, const GrpcCallArgs& args);
  ~GatherCall() override;

 protected:
  // Sends the whole response to `range`, the client's unmodified request, and ends the call. Must
  // be called from Read() on the root, before anything is sent. Precondition: CanGather(range).
  void Gather(kv::RangeRequest range);
  bool is_gathering() const { return gatherer_ != nullptr; }

  // An override must call this method instead of its own code if is_gathering().
  void OnChunkSent() override;

 private:
  class Gatherer;

  std::unique_ptr<Gatherer> gatherer_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_SHARD_GATHERER_H_
