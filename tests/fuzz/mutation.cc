#include "tests/fuzz/mutation.h"

#include <algorithm>
#include <array>
#include <cstddef>

namespace synod::fuzz {
namespace {

constexpr std::array<unsigned char, 8> kBoundaryBytes = {0x00, 0x01, 0x7f, 0x80,
                                                         0xff, '\n', '"',  '0'};
constexpr size_t kMaxSliceBytes = 32;

struct Slice {
  size_t offset = 0;
  size_t size = 0;
};

Slice RandomSlice(const std::string& text, Random& random) {
  const size_t offset = random.Below(text.size() + 1);
  return {offset, random.Below(std::min(kMaxSliceBytes, text.size() - offset) + 1)};
}

}  // namespace

std::string Mutate(std::string input, const std::vector<std::string>& corpus, Random& random) {
  for (uint64_t remaining_mutations = 1 + random.Below(4); remaining_mutations > 0;
       --remaining_mutations) {
    const Slice slice = RandomSlice(input, random);
    const bool is_offset_in_range = slice.offset < input.size();
    switch (random.Below(5)) {
      case 0:
        if (is_offset_in_range)
          input[slice.offset] = static_cast<char>(input[slice.offset] ^ 1 << random.Below(8));
        break;
      case 1:
        if (is_offset_in_range)
          input[slice.offset] =
              static_cast<char>(kBoundaryBytes[random.Below(kBoundaryBytes.size())]);
        break;
      case 2:
        input.erase(slice.offset, slice.size);
        break;
      case 3:
        input.insert(slice.offset, input.substr(slice.offset, slice.size));
        break;
      default: {
        const std::string& source_input = corpus[random.Below(corpus.size())];
        const Slice source = RandomSlice(source_input, random);
        input.replace(slice.offset, slice.size, source_input.substr(source.offset, source.size));
      }
    }
  }
  return input;
}

}  // namespace synod::fuzz
