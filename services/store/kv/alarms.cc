#include "services/store/kv/alarms.h"

#include <algorithm>

#include "common/base/bytes.h"
#include "common/base/status_macros.h"
#include "services/store/kv/mvcc/format.h"
#include "services/store/kv/mvcc/versions.h"
#include "services/store/kv/standby/standby_record.h"

namespace synod::kv {
namespace {

bool HasPut(const TxnRequest& request);

bool HasPut(const Operation& operation) {
  if (const auto* nested = std::get_if<TxnRequest>(&operation)) return HasPut(*nested);
  return std::holds_alternative<PutRequest>(operation);
}

bool HasPut(const TxnRequest& request) {
  const auto has_put = [](const Operation& operation) { return HasPut(operation); };
  return std::any_of(request.success.begin(), request.success.end(), has_put) ||
         std::any_of(request.failure.begin(), request.failure.end(), has_put);
}

bool ConsumesSpace(const Request& request) {
  if (const auto* txn = std::get_if<TxnRequest>(&request)) return HasPut(*txn);
  if (const auto* standby = std::get_if<StandbyRequest>(&request))
    return std::ranges::any_of(standby->changes, &MirroredChange::version);
  return std::holds_alternative<PutRequest>(request) ||
         std::holds_alternative<LeaseGrantRequest>(request);
}

template <class... Types>
bool IsOneOf(const Request& request) {
  return (std::holds_alternative<Types>(request) || ...);
}

}  // namespace

AlarmResponse Alarms::Activate(Alarm alarm, size_t max_alarms) {
  if (alarm.type == AlarmType::kNone) return {};
  if (alarms_.size() >= max_alarms && alarms_.count(alarm) == 0) return {};
  alarms_.insert(alarm);
  return {{alarm}};
}

AlarmResponse Alarms::Deactivate(Alarm alarm) {
  if (alarms_.erase(alarm) == 0) return {};
  return {{alarm}};
}

std::vector<Alarm> Alarms::List(AlarmType type) const {
  std::vector<Alarm> list;
  for (const Alarm& alarm : alarms_) {
    if (type == AlarmType::kNone || type == alarm.type) list.push_back(alarm);
  }
  return list;
}

ActiveAlarms Alarms::active() const {
  ActiveAlarms active{.standby = is_standby_};
  for (const Alarm& alarm : alarms_) {
    active.no_space = active.no_space || alarm.type == AlarmType::kNoSpace;
    active.corrupt = active.corrupt || alarm.type == AlarmType::kCorrupt;
  }
  return active;
}

std::string Alarms::Encode() const {
  std::string out;
  for (const Alarm& alarm : alarms_) {
    AppendFixed(out, alarm.member.value());
    AppendFixed(out, static_cast<uint8_t>(alarm.type));
  }
  return out;
}

absl::StatusOr<Alarms> Alarms::Load(const storage::EngineReader& reader) {
  std::string bytes;
  ASSIGN_OR_RETURN(const bool found, reader.Get(storage::Column::kMeta, kAlarmsKey, &bytes));
  Alarms alarms;
  if (found && !alarms.Decode(bytes)) return CorruptRecordError("alarm list", kAlarmsKey);
  ASSIGN_OR_RETURN(const StandbyState standby, ReadStandbyState(reader));
  alarms.set_standby(standby.is_read_only());
  return alarms;
}

bool Alarms::Decode(absl::string_view bytes) {
  ByteReader reader(bytes);
  while (reader.ok() && !reader.done()) {
    const NodeId member(reader.ReadFixed<uint64_t>());
    const auto type = static_cast<AlarmType>(reader.ReadFixed<uint8_t>());
    const bool is_known_type = type == AlarmType::kNoSpace || type == AlarmType::kCorrupt;
    if (!is_known_type || !alarms_.insert({member, type}).second) return false;
  }
  return reader.done();
}

Error CheckAlarms(ActiveAlarms active, const Request& request) {
  if (std::holds_alternative<AlarmRequest>(request)) return Error::kNone;
  if (std::holds_alternative<ShardRequest>(request) && !active.standby) return Error::kNone;
  // Always allow InitTokenKey. Without a key for signing auth tokens, the root user could not
  // authenticate and therefore could not disarm the alarm.
  const auto* const auth = std::get_if<AuthRequest>(&request);
  if (auth != nullptr && std::holds_alternative<InitTokenKey>(auth->change)) return Error::kNone;
  if (active.standby &&
      !IsOneOf<StandbyRequest, CompactRequest, OpenSessionRequest, ExtendLoginRequest,
               RaiseClusterVersionRequest, RecordBackupRequest, MarkTimeRequest>(request))
    return Error::kStandby;
  // A switch can always be aborted, because etcd accepts no writes until then.
  const auto* const standby = std::get_if<StandbyRequest>(&request);
  if (standby != nullptr && standby->step == StandbyStep::kAbortSwitch) return Error::kNone;
  if (active.corrupt) return Error::kCorrupt;
  return active.no_space && ConsumesSpace(request) ? Error::kNoSpace : Error::kNone;
}

}  // namespace synod::kv
