#include "tests/clients/support/clients.h"

#include <filesystem>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "gtest/gtest.h"
#include "tests/support/process/process.h"

namespace synod::clients {
namespace {

constexpr char kInstallRoot[] = SYNOD_SOURCE_DIR "/build/clients/";
constexpr absl::Duration kClientTimeout = absl::Minutes(4);

}  // namespace

Argv operator+(Argv argv, const Argv& more) {
  argv.insert(argv.end(), more.begin(), more.end());
  return argv;
}

std::string InstallDir(const std::string& toolchain) {
  const std::string directory = kInstallRoot + toolchain;
  return std::filesystem::exists(directory) ? directory : "";
}

std::string Script(const std::string& name) {
  return SYNOD_SOURCE_DIR "/tests/clients/" + name;
}

Argv JavaProgram(const std::string& name) {
  const std::string directory = InstallDir("java");
  return {"java", "-XX:TieredStopAtLevel=1", "-cp", absl::StrCat(directory, ":", directory, "/*"),
          name};
}

Argv NodeProgram(const std::string& name) {
  return {"node", absl::StrCat(InstallDir("node"), "/", name)};
}

Argv PythonProgram(const std::string& name) {
  return {"/usr/bin/env", "PYTHONPATH=" + InstallDir("python"), "python3", "-B",
          Script("python/" + name)};
}

std::string ExpectSuccess(const Argv& argv) {
  const testing::ProcessResult result = testing::RunToCompletion({.argv = argv}, kClientTimeout);
  EXPECT_EQ(result.exit_code, 0) << absl::StrJoin(argv, " ") << "\n"
                                 << result.output << result.error;
  return result.output;
}

}  // namespace synod::clients
