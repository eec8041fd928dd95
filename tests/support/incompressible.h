// Values for tests that depend on the stored size, or that search files for a value.
#ifndef SYNOD_TESTS_SUPPORT_INCOMPRESSIBLE_H_
#define SYNOD_TESTS_SUPPORT_INCOMPRESSIBLE_H_

#include <cstddef>
#include <string>

#include "common/base/random.h"

namespace synod::testing {

// Returns `size` letters that LZ4 cannot shrink. The result depends only on `size`.
inline std::string IncompressibleText(size_t size) {
  Random random(size);
  std::string text(size, '\0');
  for (char& letter : text) letter = "abcdefghijklmnopqrstuvwxyzABCDEF"[random.Next() % 32];
  return text;
}

}  // namespace synod::testing

#endif  // SYNOD_TESTS_SUPPORT_INCOMPRESSIBLE_H_
