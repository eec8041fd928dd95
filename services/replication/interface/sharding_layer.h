// The points at which sharding (services/sharding/protocol) attaches to a LocalMember. Sharding is
// a layer above replication. It reads and writes through Backend, as the API does, and receives the
// events below. It takes no part in replicating or applying a command.
//
// Thread safety: all methods except Start() and Stop() are thread-safe. The On...() methods run on
// the member's workers and must not block.
#ifndef SYNOD_SERVICES_REPLICATION_INTERFACE_SHARDING_LAYER_H_
#define SYNOD_SERVICES_REPLICATION_INTERFACE_SHARDING_LAYER_H_

#include "absl/types/span.h"
#include "services/replication/interface/sharding.h"

namespace synod::cluster {

class ShardingLayer : public Sharding {
 public:
  virtual void Start() = 0;
  // Fails all pending and future calls with Unavailable.
  virtual void RejectCalls() = 0;
  // Calls RejectCalls() and stops the layer's workers. Events may still arrive afterward.
  virtual void Stop() = 0;

  // Reports whether the member is the serving leader. The same value may be reported repeatedly.
  virtual void OnLeadership(bool is_leader) = 0;
  // See group::Host::OnResults().
  virtual void OnResults(absl::Span<const kv::Result> results) = 0;
  // Reports that a snapshot has replaced the state, which can change the map without any result.
  virtual void OnStateReplaced() = 0;
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_INTERFACE_SHARDING_LAYER_H_
