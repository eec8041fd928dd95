// An in-memory Engine for the simulator and for tests. It is deterministic and takes snapshots in
// O(1) time. Writes are not durable until Flush() is called.
//
// Durable state is kept in a MemoryDisk that outlives the engine. To simulate a crash, destroy the
// engine without calling Flush() and open a new engine on the same disk.
//
// Thread safety: same as Engine.
#ifndef SYNOD_TESTS_SUPPORT_MEMORY_ENGINE_H_
#define SYNOD_TESTS_SUPPORT_MEMORY_ENGINE_H_

#include <cstdint>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "services/storage/engine/engine.h"
#include "tests/support/memory_disk.h"

namespace synod::storage {

// Opens an engine from the state last flushed to `dir` on `disk`, or from a checkpoint placed in
// `dir`. Returns DataLoss if that state is corrupt.
absl::StatusOr<std::unique_ptr<Engine>> OpenMemoryEngine(std::shared_ptr<MemoryDisk> disk,
                                                         const std::string& dir = "engine");

// Replaces the record at `address` with one of the same size. `engine` must be a memory engine.
void OverwriteValue(Engine& engine, ValueExtent address, absl::string_view value);

// Returns the sum of the sizes passed to OnLogApplied(). `engine` must be a memory engine.
uint64_t AppliedLogBytes(const Engine& engine);

}  // namespace synod::storage

#endif  // SYNOD_TESTS_SUPPORT_MEMORY_ENGINE_H_
