#include "common/base/utf8.h"

#include <boost/nowide/utf/convert.hpp>

namespace synod {

// The conversion replaces every invalid sequence, and nothing else.
bool IsUtf8(absl::string_view bytes) {
  return boost::nowide::utf::convert_string<char>(bytes.data(), bytes.data() + bytes.size()) ==
         bytes;
}

}  // namespace synod
