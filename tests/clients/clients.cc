#include "tests/clients/clients.h"

#include <filesystem>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "gtest/gtest.h"
#include "tests/support/process.h"

namespace synod::clients {
namespace {

constexpr char kInstalled[] = SYNOD_SOURCE_DIR "/build/clients/";
constexpr absl::Duration kLimit = absl::Minutes(4);

}  // namespace

Argv operator+(Argv argv, const Argv& more) {
  argv.insert(argv.end(), more.begin(), more.end());
  return argv;
}

std::string InstalledFor(const std::string& toolchain) {
  const std::string folder = kInstalled + toolchain;
  return std::filesystem::exists(folder) ? folder : "";
}

std::string Script(const std::string& name) {
  return SYNOD_SOURCE_DIR "/tests/clients/" + name;
}

Argv JavaProgram(const std::string& name) {
  const std::string folder = InstalledFor("java");
  return {"java", "-XX:TieredStopAtLevel=1", "-cp", absl::StrCat(folder, ":", folder, "/*"), name};
}

Argv NodeProgram(const std::string& name) {
  return {"node", absl::StrCat(InstalledFor("node"), "/", name)};
}

Argv PythonProgram(const std::string& name) {
  return {"/usr/bin/env", "PYTHONPATH=" + InstalledFor("python"), "python3", "-B",
          Script("python/" + name)};
}

std::string ExpectSuccess(const Argv& argv) {
  const testing::Finished finished = testing::RunToEnd({.argv = argv}, kLimit);
  EXPECT_EQ(finished.exit_code, 0) << absl::StrJoin(argv, " ") << "\n"
                                   << finished.output << finished.error;
  return finished.output;
}

}  // namespace synod::clients
