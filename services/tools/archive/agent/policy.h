// The settings that all agents of a location must share, because an agent with other ones would
// delete backups or make them unreadable. They are stored in the object "policy".
//
// The functions are thread-safe and block. They return the errors of the ObjectStore.
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_POLICY_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_POLICY_H_

#include <set>
#include <string>

#include "services/tools/archive/agent/environment.h"
#include "services/tools/archive/catalog.h"

namespace synod::archive {

inline constexpr char kPolicyName[] = "policy";
inline constexpr absl::Duration kDefaultRetention = absl::Hours(7 * 24);

struct Policy {
  absl::Duration retention;
  // Abbreviations, which are only compared. Otherwise, anyone who can write to the location could
  // make the agent encrypt for another key.
  std::set<std::string> recipients;

  std::string ToString() const;  // For example, "retention 168h, not encrypted".
  bool operator==(const Policy&) const = default;
};

// Returns NotFound if the location has no policy, and DataLoss if it is damaged.
absl::StatusOr<Policy> ReadPolicy(ObjectStore& store);

// Stores the policy of a starting agent. `catalogs` describe the whole location. Returns
// FailedPrecondition if the options differ from the archive's, unless they allow a change. They
// cannot end the encryption.
absl::Status EstablishPolicy(const AgentEnvironment& environment,
                             absl::Span<const Catalog> catalogs);

// Returns the current retention to a running agent, and replaces a lost policy with one that has
// `last_retention`. Returns AlreadyExists if another agent has changed the recipients.
absl::StatusOr<absl::Duration> FollowPolicy(const AgentEnvironment& environment,
                                            absl::Duration last_retention);

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_POLICY_H_
