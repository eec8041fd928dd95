// The interface through which the store reports damaged data and obtains good copies of values. It
// is implemented in services/replication/repair/repairer.h.
#ifndef SYNOD_SERVICES_STORE_KV_MVCC_DAMAGE_H_
#define SYNOD_SERVICES_STORE_KV_MVCC_DAMAGE_H_

#include <compare>
#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "services/storage/engine/engine.h"
#include "services/store/kv/mvcc/format.h"

namespace synod::kv {

// Identifies a version on every replica.
struct VersionId {
  std::string key;
  Position position;

  friend auto operator<=>(const VersionId&, const VersionId&) = default;
};

// Determines what happens if a value is damaged and no good copy is available.
enum class ValueUse : uint8_t {
  kRead,      // The read fails.
  kResponse,  // A read fails. A command is applied and loses only its response.
  kDecision,  // A read fails. A command waits, because the value affects the state.
};

struct DamagedValue {
  VersionId id;
  storage::ValueExtent address;
  absl::Status cause;
  ValueUse use = ValueUse::kRead;
  size_t size = 0;  // of the plain value

  // Returns a substitute that a DamageHandler may return instead of a copy.
  std::string Zeros() const { return std::string(size, '\0'); }
};

// A value without a reachable good copy has its own error, because DataLoss condemns the whole
// state. Its code is Unavailable, and IsLostValue() tells it from other errors with that code.
absl::Status LostValueError(const DamagedValue& value);
bool IsLostValue(const absl::Status& status);

// Thread safety: the methods are called on every thread that reads the store.
class DamageHandler {
 public:
  virtual ~DamageHandler() = default;

  // Returns a good copy of the stored bytes of `value` and rewrites them through `reader`, or
  // returns LostValueError().
  // Blocks like a slow disk read. With `must_wait`, keeps trying, and returns DataLoss if the state
  // can be rebuilt instead.
  virtual absl::StatusOr<std::string> RepairValue(const DamagedValue& value,
                                                  const storage::EngineReader& reader,
                                                  bool must_wait) = 0;

  // Reports that a read of the engine's columns has failed.
  virtual void OnReadError(const absl::Status& error) = 0;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_MVCC_DAMAGE_H_
