// Finds the member that a command-line argument refers to. The function is pure.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLIENT_MEMBER_LOOKUP_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLIENT_MEMBER_LOOKUP_H_

#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "etcd/cluster.pb.h"

namespace synod::ctl {

// Returns the ID for `name_or_id`. Names such as "db1" are also hexadecimal numbers, so the
// precedence is: the ID of a member, the name of a member, and any other hexadecimal ID. The server
// rejects the last kind with etcd's error. Returns InvalidArgument for an unknown or ambiguous
// name.
absl::StatusOr<uint64_t> FindMemberId(const etcdserverpb::MemberListResponse& list,
                                      const std::string& name_or_id);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLIENT_MEMBER_LOOKUP_H_
