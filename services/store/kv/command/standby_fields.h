// The encoding of StandbyState (field_codec.h), which its record and stored responses share.
#ifndef SYNOD_SERVICES_STORE_KV_COMMAND_STANDBY_FIELDS_H_
#define SYNOD_SERVICES_STORE_KV_COMMAND_STANDBY_FIELDS_H_

#include "services/store/kv/command/field_codec.h"
#include "services/store/kv/model/types.h"

namespace synod::kv {

template <class Codec>
void StandbyStateFields(Codec& codec, Of<Codec, StandbyState>& state) {
  codec.Enum(state.phase, StandbyPhase::kSwitched);
  codec.Number(state.epoch);
  codec.Number(state.staged_changes);
  codec.Number(state.etcd_cluster_id);
  codec.Number(state.auth_revision);
}

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_COMMAND_STANDBY_FIELDS_H_
