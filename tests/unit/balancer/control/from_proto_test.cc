#include "balancer/control/from_proto.h"

#include <gtest/gtest.h>

namespace synod::balancer {
namespace {

TEST(DescribeErrorTest, KeepsRootCause) {
  const auto describe = [](grpc::StatusCode code, const char* message) {
    return DescribeError({code, message});
  };
  EXPECT_EQ(describe(grpc::StatusCode::UNAVAILABLE, "last error: UNKNOWN: Connection refused"),
            "cannot be reached: Connection refused");
  EXPECT_EQ(describe(grpc::StatusCode::UNAVAILABLE, ""), "the connection was closed");
  EXPECT_EQ(describe(grpc::StatusCode::CANCELLED, "CANCELLED"), "the connection was closed");
}

// An error from a node may contain arbitrary bytes, but the admin API requires valid UTF-8.
TEST(DescribeErrorTest, EscapesInvalidUtf8) {
  EXPECT_EQ(DescribeError({grpc::StatusCode::INTERNAL, "no: \xff\xc3\xa4"}),
            "cannot be reached: \\xff\\xc3\\xa4");
  EXPECT_EQ(DescribeError({grpc::StatusCode::INTERNAL, "no: \xc3\xa4"}),
            "cannot be reached: \xc3\xa4");
}

}  // namespace
}  // namespace synod::balancer
