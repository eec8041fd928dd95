// Formats tables and byte sizes the same way as etcdctl.
#ifndef SYNOD_SERVICES_TOOLS_CTL_OUTPUT_TABLE_H_
#define SYNOD_SERVICES_TOOLS_CTL_OUTPUT_TABLE_H_

#include <cstdint>
#include <string>
#include <vector>

namespace synod::ctl {

using Row = std::vector<std::string>;

// Returns a table with borders, centered headers and right-aligned cells. Every row must have as
// many cells as `header`.
std::string FormatTable(const Row& header, const std::vector<Row>& rows);

// Like FormatTable(), but narrower: left-aligned, without borders, and without empty columns.
std::string FormatColumns(const Row& header, const std::vector<Row>& rows);

// Formats a size in SI units, such as "2.1 GB".
std::string FormatBytes(uint64_t bytes);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_OUTPUT_TABLE_H_
