#include "services/tools/ctl/output/table.h"

#include <gtest/gtest.h>

namespace synod::ctl {
namespace {

TEST(TableTest, CentersHeadersAndRightAlignsCells) {
  EXPECT_EQ(FormatTable({"ID", "NAME"}, {{"8e9e05", "n1"}, {"1", "other"}}),
            "+--------+-------+\n"
            "|   ID   | NAME  |\n"
            "+--------+-------+\n"
            "| 8e9e05 |    n1 |\n"
            "|      1 | other |\n"
            "+--------+-------+\n");
}

}  // namespace
}  // namespace synod::ctl
