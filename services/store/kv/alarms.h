// Tracks the alarms that members have raised, and decides which requests are blocked by them. The
// rules follow etcd's applierV3Capped and applierV3Corrupt (etcdserver/apply).
//
// Alarms are replicated state outside the key space. They have no revision and are excluded from
// the store hash, but they are stored in the engine and are therefore part of every snapshot.
// Views share a copy in memory, so a failing disk cannot hide an alarm.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_STORE_KV_ALARMS_H_
#define SYNOD_SERVICES_STORE_KV_ALARMS_H_

#include <cstddef>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/storage/engine/engine.h"
#include "services/store/kv/model/types.h"

namespace synod::kv {

// The alarm types that at least one member has raised. The alignment makes it a lock-free atomic.
struct alignas(4) ActiveAlarms {
  bool no_space = false;
  bool corrupt = false;
  bool standby = false;
};

class Alarms {
 public:
  // Activate() returns the alarm if it is active after the call. Deactivate() returns the alarm if
  // it was active before the call. Otherwise the response is empty. Activate() ignores a new
  // alarm if `max_alarms` alarms are already stored.
  AlarmResponse Activate(Alarm alarm, size_t max_alarms);
  AlarmResponse Deactivate(Alarm alarm);

  // Returns the alarms of `type`, or all alarms for kNone, sorted by member ID.
  std::vector<Alarm> List(AlarmType type) const;
  ActiveAlarms active() const;
  // Returns whether a CORRUPT alarm names `member`, whose data may then be wrong although its
  // checksums match.
  bool HasDiverged(NodeId member) const { return alarms_.contains({member, AlarmType::kCorrupt}); }

  // Following etcd (standby/standby.h) blocks requests as an alarm does. It has its own record, and
  // is neither listed nor deactivated.
  bool is_standby() const { return is_standby_; }
  void set_standby(bool is_standby) { is_standby_ = is_standby; }

  friend bool operator==(const Alarms&, const Alarms&) = default;

  // The alarms are stored as one record under kAlarmsKey. Encode() builds the record, and Load()
  // reads it. See mvcc/versions.h for the status codes that Load() returns.
  std::string Encode() const;
  static absl::StatusOr<Alarms> Load(const storage::EngineReader& reader);
  // Adds the alarms of a record. Returns false if `bytes` is malformed.
  bool Decode(absl::string_view bytes);

 private:
  std::set<Alarm> alarms_;
  bool is_standby_ = false;
};

// Returns an error if an active alarm blocks `request`, or kNone otherwise.
//
// NOSPACE rejects puts, lease grants, and transactions with a put in either branch at any depth
// (etcd does not check nested transactions). It allows reads, as well as requests that free up
// space. CORRUPT rejects all writes. Alarm requests are always allowed, and so is InitTokenKey,
// which sets the key for signing auth tokens. A ShardRequest is also allowed, because a range must
// be able to leave a full shard. Only an import then fails when it is applied. A standby rejects
// everything that would make its keys, leases or users differ from etcd's.
Error CheckAlarms(ActiveAlarms active, const Request& request);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_ALARMS_H_
