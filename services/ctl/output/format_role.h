// Formats a role and its permissions the way etcdctl does.
#ifndef SYNOD_SERVICES_CTL_OUTPUT_FORMAT_ROLE_H_
#define SYNOD_SERVICES_CTL_OUTPUT_FORMAT_ROLE_H_

#include <string>

#include "etcd/auth.pb.h"

namespace synod::ctl {

std::string FormatRole(const std::string& name, const etcdserverpb::AuthRoleGetResponse& role);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_CTL_OUTPUT_FORMAT_ROLE_H_
