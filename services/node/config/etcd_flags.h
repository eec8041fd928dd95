// What synod-node does with each flag and feature gate of etcd 3.5, 3.6 and 3.7. The table drives
// both the parser and docs/reference/etcd-flags.md.
//
// A flag may be listed as having no effect only if ignoring it cannot weaken security or put data
// at risk. Any other flag is implemented or rejected.
//
// Thread safety: the table is immutable, and the functions are pure.
#ifndef SYNOD_SERVICES_NODE_CONFIG_ETCD_FLAGS_H_
#define SYNOD_SERVICES_NODE_CONFIG_ETCD_FLAGS_H_

#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/types/span.h"
#include "common/config/flags.h"

namespace synod::node {

struct EtcdFlag {
  enum class Support : uint8_t {
    kImplemented,  // Defined in options.cc. `note` describes any difference from etcd.
    kAlias,        // `note` is the name of the entry that this flag stands for.
    kNoEffect,     // Causes a warning. `note` is the reason.
    kRejected,     // Causes an error. `note` is the reason.
  };

  // Feature gates are the entries whose name starts with a capital letter.
  bool is_gate() const { return name.front() >= 'A' && name.front() <= 'Z'; }
  // Whether a kNoEffect or kRejected entry is a boolean. Every boolean has a `matching_value`.
  bool is_switch() const { return matching_value == "true" || matching_value == "false"; }

  absl::string_view name;
  Support support = Support::kImplemented;
  absl::string_view note = {};
  // The value that describes what Synod does anyway. It is accepted without a warning or an error,
  // and so is the empty string.
  absl::string_view matching_value = {};
};

absl::Span<const EtcdFlag> EtcdFlagTable();

// Returns the entry for `name`, or null if there is none. Does not follow aliases.
const EtcdFlag* FindEtcdFlag(absl::string_view name);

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
