// Wraps an engine and its storage, so that a test can crash and reopen the engine.
#ifndef SYNOD_TESTS_UNIT_STORAGE_SUPPORT_ENGINE_UNDER_TEST_H_
#define SYNOD_TESTS_UNIT_STORAGE_SUPPORT_ENGINE_UNDER_TEST_H_

#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "services/storage/engine/engine.h"

namespace synod::storage {

enum class EngineKind { kMemory, kRocksdb };

class EngineUnderTest {
 public:
  virtual ~EngineUnderTest() = default;
  virtual Engine& engine() = 0;

  // Discards unflushed writes and reopens the engine.
  virtual void Crash() = 0;

  virtual absl::Status Checkpoint(const std::string& name) = 0;

  // Replaces engine() with an engine opened on the named checkpoint.
  virtual void OpenCheckpoint(const std::string& name) = 0;
};

std::vector<EngineKind> AllEngineKinds();
std::string EngineKindName(EngineKind kind);
std::unique_ptr<EngineUnderTest> MakeEngineUnderTest(EngineKind kind);

}  // namespace synod::storage

#endif  // SYNOD_TESTS_UNIT_STORAGE_SUPPORT_ENGINE_UNDER_TEST_H_
