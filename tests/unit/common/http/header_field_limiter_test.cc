#include "common/http/header_field_limiter.h"

#include <gtest/gtest.h>
#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <cstdint>
#include <memory>
#include <random>
#include <string>
#include <utility>
#include <vector>

#include "common/base/bytes.h"
#include "common/http/header_list.h"
#include "tests/support/http2/frame_bytes.h"

namespace synod {
namespace {

using Fields = std::vector<std::pair<std::string, std::string>>;

// Encodes header sections as frames, and decodes them with nghttp2 after the limiter.
class HeaderFieldLimiterTest : public ::testing::TestWithParam<uint32_t> {
 protected:
  HeaderFieldLimiterTest() {
    nghttp2_hd_deflate_new(&deflater_, 4096);
    nghttp2_hd_inflate_new(&inflater_);
  }
  ~HeaderFieldLimiterTest() override {
    nghttp2_hd_deflate_del(deflater_);
    nghttp2_hd_inflate_del(inflater_);
  }

  // Favors the extremes, so that lengths are split between frames and between reads.
  size_t RandomSize(size_t max) {
    const size_t choice = random_() % 3;
    return choice == 0 ? max : 1 + random_() % (choice == 1 ? 3 : max);
  }

  std::string Encode(const Fields& fields) {
    HeaderList list;
    for (const auto& [name, value] : fields) list.Add(name, value, random_() % 4 == 0);
    std::vector<uint8_t> buffer(
        nghttp2_hd_deflate_bound(deflater_, list.fields().data(), list.size()));
    buffer.resize(static_cast<size_t>(nghttp2_hd_deflate_hd(deflater_, buffer.data(), buffer.size(),
                                                            list.fields().data(), list.size())));
    const std::string block(buffer.begin(), buffer.end());

    std::string frames;
    for (size_t offset = 0; offset < block.size();) {
      const std::string fragment = block.substr(offset, RandomSize(16 << 10));
      const uint8_t type = offset == 0 ? NGHTTP2_HEADERS : NGHTTP2_CONTINUATION;
      offset += fragment.size();
      frames += test::Frame(type, offset == block.size() ? test::kEndHeaders : 0, 1, fragment);
    }
    return frames;
  }

  std::string Filter(absl::string_view input) {
    std::string output;
    while (!input.empty()) {
      const absl::string_view piece = input.substr(0, RandomSize(40'000));
      std::string storage;
      output += std::string(limiter_.Filter(piece, storage));
      input.remove_prefix(piece.size());
    }
    return output;
  }

  Fields Decode(absl::string_view frames) {
    std::vector<uint8_t> block;
    while (!frames.empty()) {
      const size_t length = ReadBigEndian<uint32_t>(frames) >> 8;
      EXPECT_LE(length, size_t{16} << 10);
      EXPECT_EQ(frames[4] == test::kEndHeaders, frames.size() == 9 + length);
      block.insert(block.end(), frames.begin() + 9, frames.begin() + 9 + length);
      frames.remove_prefix(9 + length);
    }
    Fields fields;
    size_t offset = 0;
    for (int flags = 0; (flags & NGHTTP2_HD_INFLATE_FINAL) == 0;) {
      nghttp2_nv field{};
      const ssize_t used = nghttp2_hd_inflate_hd2(inflater_, &field, &flags, block.data() + offset,
                                                  block.size() - offset, 1);
      if (used < 0) return {{"error", nghttp2_strerror(static_cast<int>(used))}};
      offset += static_cast<size_t>(used);
      if ((flags & NGHTTP2_HD_INFLATE_EMIT) == 0) continue;
      fields.emplace_back(std::string(field.name, field.name + field.namelen),
                          std::string(field.value, field.value + field.valuelen));
    }
    nghttp2_hd_inflate_end_headers(inflater_);
    return fields;
  }

  std::mt19937 random_{GetParam()};
  nghttp2_hd_deflater* deflater_ = nullptr;
  nghttp2_hd_inflater* inflater_ = nullptr;
  HeaderFieldLimiter limiter_{/*is_server=*/false};
};

TEST_P(HeaderFieldLimiterTest, ShortensOnlyOversizedStringsAndKeepsTheDynamicTable) {
  const std::vector<size_t> sizes = {
      0, 1, 20, 20, 126, 127, 300, 5000, kFieldLimitBytes - 1, kFieldLimitBytes + 1, 200'000};
  const auto random_text = [&] {
    // The first character gets Huffman coding, and the second does not.
    return std::string(sizes[random_() % sizes.size()], random_() % 2 == 0 ? 'a' : '~');
  };
  for (int section = 0; section < 8; ++section) {
    const Fields sent = {{":status", "200"},
                         {"grpc-message", random_text()},
                         {"x" + random_text(), random_text()},
                         {"last", "value"}};
    const Fields received = Decode(Filter(Encode(sent)));
    ASSERT_EQ(received.size(), sent.size()) << received.front().second;
    for (size_t i = 0; i < sent.size(); ++i) {
      const auto is_oversized = [](const auto& field) {
        return std::max(field.first.size(), field.second.size()) >= kFieldLimitBytes;
      };
      EXPECT_TRUE(is_oversized(sent[i]) ? is_oversized(received[i]) : received[i] == sent[i]);
    }
  }
}

TEST_P(HeaderFieldLimiterTest, LeavesOtherFramesAndPaddingUnchanged) {
  const std::string block = test::HeaderBlock({{"name", "value"}});
  const std::string padded = std::string("\x02\0\0\0\0\x10", 6) + block + std::string(2, '\0');
  const std::string frames =
      test::Frame(NGHTTP2_DATA, 0, 1, std::string(10'000, '\x09')) +
      test::Frame(NGHTTP2_HEADERS, NGHTTP2_FLAG_PADDED | NGHTTP2_FLAG_PRIORITY, 3, padded) +
      test::Frame(NGHTTP2_CONTINUATION, test::kEndHeaders, 3, block) +
      test::Frame(NGHTTP2_SETTINGS, 0, 0, "");
  EXPECT_EQ(Filter(frames), frames);
}

INSTANTIATE_TEST_SUITE_P(Seeds, HeaderFieldLimiterTest, ::testing::Range(0u, 10u));

}  // namespace
}  // namespace synod
