#include "tests/support/process/http_get.h"

#include <array>
#include <cstdio>
#include <cstdlib>

#include "absl/strings/str_cat.h"

namespace synod::testing {

HttpGetResult HttpGet(const std::string& address, const std::string& path) {
  // curl prints the three-digit status code after the body. Only a stall is a timeout, because a
  // large body takes seconds on a busy machine.
  const std::string command = absl::StrCat(
      "curl -s --connect-timeout 2 -y 2 -w '%{http_code}' 'http://", address, path, "'");
  std::FILE* const curl = popen(command.c_str(), "r");
  if (curl == nullptr) return {};
  std::string output;
  std::array<char, 64 << 10> block;
  while (const size_t n = std::fread(block.data(), 1, block.size(), curl)) {
    output.append(block.data(), n);
  }
  if (pclose(curl) != 0 || output.size() < 3) return {};
  const size_t end = output.size() - 3;
  return {std::atoi(output.c_str() + end), output.substr(0, end)};
}

}  // namespace synod::testing
