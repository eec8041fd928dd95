// A table with borders, as etcdctl draws it.
#ifndef SYNOD_SERVICES_CTL_OUTPUT_TABLE_H_
#define SYNOD_SERVICES_CTL_OUTPUT_TABLE_H_

#include <cstdint>
#include <string>
#include <vector>

namespace synod::ctl {

using Row = std::vector<std::string>;

// Rows as long as the header; headings are centred, cells flush right as etcdctl's.
std::string FormatTable(const Row& header, const std::vector<Row>& rows);

// As etcdctl prints sizes: "2.1 GB".
std::string FormatBytes(uint64_t bytes);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_CTL_OUTPUT_TABLE_H_
