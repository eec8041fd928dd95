// Sets environment variables of the test's own process, and restores them when destroyed.
//
// No other thread may read the environment while it changes.
#ifndef SYNOD_TESTS_SUPPORT_PROCESS_SCOPED_ENVIRONMENT_H_
#define SYNOD_TESTS_SUPPORT_PROCESS_SCOPED_ENVIRONMENT_H_

#include <cstdlib>
#include <map>
#include <optional>
#include <string>

namespace synod::testing {

class ScopedEnvironment {
 public:
  ScopedEnvironment() = default;
  ~ScopedEnvironment() {
    for (const auto& [name, value] : original_) {
      unsetenv(name.c_str());
      if (value) setenv(name.c_str(), value->c_str(), /*overwrite=*/1);
    }
  }
  ScopedEnvironment(const ScopedEnvironment&) = delete;
  ScopedEnvironment& operator=(const ScopedEnvironment&) = delete;

  void Set(const std::string& name, const std::string& value) {
    const char* const old = std::getenv(name.c_str());
    original_.emplace(name, old != nullptr ? std::optional<std::string>(old) : std::nullopt);
    setenv(name.c_str(), value.c_str(), /*overwrite=*/1);
  }

 private:
  std::map<std::string, std::optional<std::string>> original_;
};

}  // namespace synod::testing

#endif  // SYNOD_TESTS_SUPPORT_PROCESS_SCOPED_ENVIRONMENT_H_
