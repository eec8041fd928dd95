// The stored state of one session (see common/etcd/session_write.h). It holds the results of the
// writes that the session's owner may still retry. Internal to this directory.
//
// The whole session is a single record in the storage engine. The record is written at most once
// per log slot, however many of the slot's commands belong to the session.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_STORE_KV_DEDUP_SESSION_H_
#define SYNOD_SERVICES_STORE_KV_DEDUP_SESSION_H_

#include <cstdint>
#include <vector>

#include "services/store/kv/command/field_codec.h"
#include "services/store/kv/dedup/records.h"

namespace synod::kv {

// The latest write in one slot of a session.
struct SessionSlot {
  bool in_use = false;
  int64_t sequence = 0;
  DedupEntry entry{};  // has no fingerprint, because the owner never reuses a sequence number
};

template <class Codec>
void Fields(Codec& codec, Of<Codec, SessionSlot>& slot) {
  codec.Bool(slot.in_use);
  if (!slot.in_use) return;
  codec.Number(slot.sequence);
  DedupEntry::ResultFields(codec, slot.entry);
}

struct SessionRecord {
  int64_t secret = 0;    // random value that every write in the session must present
  int64_t last_use = 0;  // log position of the last use
  // The highest SessionWrite::first_incomplete_sequence received so far. The owner never retries a
  // write with a lower sequence number.
  int64_t first_incomplete_sequence = 0;
  // The largest size that `slots` has had. The session counts as this many entries of the table,
  // plus one. A write therefore rarely needs to update any other record.
  int64_t reserved_slots = 0;
  std::vector<SessionSlot> slots{};  // indexed by SessionWrite::slot()

  static void Fields(auto& codec, auto& session) {
    codec.Number(session.secret);
    codec.Number(session.last_use);
    codec.Number(session.first_incomplete_sequence);
    codec.Number(session.reserved_slots);
    codec.List(session.slots);
  }
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_DEDUP_SESSION_H_
