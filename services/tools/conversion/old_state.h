// Converts the state of release 1.1.0, which is its RocksDB database and its value log.
//
// Thread safety: stateless.
#ifndef SYNOD_SERVICES_TOOLS_CONVERSION_OLD_STATE_H_
#define SYNOD_SERVICES_TOOLS_CONVERSION_OLD_STATE_H_

#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "services/storage/engine/engine.h"
#include "services/store/kv/mvcc/format.h"

namespace synod::conversion {

struct ConvertedState {
  std::unique_ptr<storage::Engine> engine;  // Everything in it is durable.
  kv::State state;
};

// Reads the state in `old_dir` without modifying it, and creates the new one in `new_dir`. Returns
// an error of errors.h if the state is too old or incomplete.
absl::StatusOr<ConvertedState> ConvertState(const std::string& old_dir, const std::string& new_dir);

}  // namespace synod::conversion

#endif  // SYNOD_SERVICES_TOOLS_CONVERSION_OLD_STATE_H_
