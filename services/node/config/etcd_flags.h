// Applies the table in etcd_flag_table.h, so that synod-node can be started with the command line,
// the ETCD_* variables or the configuration file of an etcd member.
//
// Thread safety: both functions are pure.
#ifndef SYNOD_SERVICES_NODE_CONFIG_ETCD_FLAGS_H_
#define SYNOD_SERVICES_NODE_CONFIG_ETCD_FLAGS_H_

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "common/config/flags.h"

namespace synod::node {

// Returns the names that etcd accepts in addition to those that options.cc defines.
ForeignSyntax EtcdSyntax();

// The feature gates that Synod implements.
struct FeatureGates {
  bool initial_corrupt_check = false;
  bool compact_hash_check = false;
};

// Checks the etcd flags and feature gates that `flags` has parsed with EtcdSyntax(). Appends one
// line to `warnings` for each setting that has no effect. Returns InvalidArgument, with the reason,
// for a setting that is rejected or malformed. Warnings omit the value, which may be a password.
absl::StatusOr<FeatureGates> CheckEtcdFlags(const Flags& flags, std::vector<std::string>& warnings);

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_CONFIG_ETCD_FLAGS_H_
