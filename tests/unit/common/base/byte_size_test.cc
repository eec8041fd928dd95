#include "common/base/byte_size.h"

#include <gtest/gtest.h>

#include <utility>

namespace synod {
namespace {

TEST(ByteSizeTest, ParsesBinaryAndDecimalUnits) {
  const std::pair<const char*, uint64_t> kCases[] = {
      {"0", 0},
      {"4096", 4096},
      {"12B", 12},
      {"8GiB", 8ULL << 30},
      {"8Gi", 8ULL << 30},
      {"1.5 gib", 3ULL << 29},
      {"4.1MB", 4'100'000},
      {"2k", 2000},
      {"0.1KiB", 102},
      {"9223372036854775807", INT64_MAX},
      {"7.99999999999999999999999EiB", INT64_MAX},
  };
  for (const auto& [text, bytes] : kCases)
    EXPECT_EQ(ParseByteSize(text).value_or(1), bytes) << text;
}

TEST(ByteSizeTest, RejectsMalformedAndOversizedValues) {
  for (const char* text : {"", "GiB", "-1", "1.5", "1.2.3MB", ".5GiB", "8iB", "8GiBs", "1e3",
                           "8EiB", "9223372036854775808", "99999999999999999999999"}) {
    EXPECT_TRUE(absl::IsInvalidArgument(ParseByteSize(text).status())) << text;
  }
}

TEST(ByteSizeTest, FormatsWithAtMostOneDecimalPlace) {
  EXPECT_EQ(FormatByteSize(1023), "1023 B");
  EXPECT_EQ(FormatByteSize(1024), "1 KiB");
  EXPECT_EQ(FormatByteSize((1 << 20) - 1), "1 MiB");
  EXPECT_EQ(FormatByteSize(3ULL << 29), "1.5 GiB");
  EXPECT_EQ(FormatByteSize(UINT64_MAX), "16 EiB");
}

}  // namespace
}  // namespace synod
