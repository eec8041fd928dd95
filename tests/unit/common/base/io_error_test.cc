#include "common/base/io_error.h"

#include <gtest/gtest.h>

#include <cerrno>

namespace synod {
namespace {

TEST(IoErrorTest, MediumErrorsOfDirectReadsAreDeviceErrors) {
  for (const int error : {EIO, ENODATA, EILSEQ, EREMOTEIO, ENXIO}) {
    const absl::Status status = IoError(error, "read");
    EXPECT_TRUE(IsDeviceError(status)) << status;
    EXPECT_EQ(status.code(), absl::StatusCode::kUnknown) << status;
  }
}

// ResourceExhausted raises the NOSPACE alarm, and NotFound counts as proof of absence.
TEST(IoErrorTest, CodesOfFullDiskAndAbsenceHaveNoOtherCause) {
  for (int error = 1; error <= EHWPOISON; ++error) {
    const absl::Status status = IoError(error, "open");
    EXPECT_EQ(absl::IsResourceExhausted(status), error == ENOSPC || error == EDQUOT) << status;
    EXPECT_EQ(absl::IsNotFound(status), error == ENOENT) << status;
  }
}

TEST(IoErrorTest, NewMessageKeepsTheClass) {
  const absl::Status status = WithMessage(IoError(EMFILE, "open"), "cannot start");
  EXPECT_EQ(IoErrorClassOf(status), IoErrorClass::kResources);
  EXPECT_EQ(status.message(), "cannot start");
}

}  // namespace
}  // namespace synod
