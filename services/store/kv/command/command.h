// The encoding of commands in the log. A command consists of a header, which is usually empty, and
// a request. The encoding is compact, versioned, and platform-independent.
//
// Replicas must interpret a log identically even if they run different releases. After an upgrade,
// a node also replays commands written by the older release. The encoding can therefore be extended
// in only two ways:
//   1. A new header field that has no effect below a new cluster version. Older releases skip it.
//   2. A new request type or flag that older releases reject, which is required for any other
//      change, such as a field that must never be ignored (like the principal). Existing requests
//      keep their encoding. The addition belongs to a new cluster version
//      (model/cluster_version.h), and must not be proposed below that version, because a member
//      that cannot decode a command stops.
#ifndef SYNOD_SERVICES_STORE_KV_COMMAND_COMMAND_H_
#define SYNOD_SERVICES_STORE_KV_COMMAND_COMMAND_H_

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "common/etcd/session_write.h"
#include "services/store/kv/model/types.h"

namespace synod::kv {

// An authenticated client.
struct Principal {
  std::string user{};     // empty if the client is anonymous
  uint64_t revision = 0;  // auth revision (auth_store.h) at the time of authentication

  friend bool operator==(const Principal&, const Principal&) = default;
};

using etcd::SessionWrite;

// Metadata that accompanies the request in a command.
struct CommandHeader {
  // Client-chosen ID that is the same in every attempt of a write (dedup/table.h). May be empty.
  std::string request_id{};

  // If the leader issued the command itself, for example to revoke an expired lease, the next two
  // fields hold its ballot. Otherwise, ballot_round is 0. The ballot is checked only for lease
  // requests (model/types.h).
  uint64_t ballot_round = 0;
  NodeId ballot_node{};

  // The caller. While authentication is enabled, the request is checked against the caller's
  // permissions.
  Principal principal{};

  // If a member issued the command on its own behalf, this field holds its ID. The member need not
  // be the leader. Not set for commands that came from a client.
  NodeId member{};

  // Set if the write belongs to a session. In that case, request_id is ignored.
  std::optional<SessionWrite> session{};

  // Hash of an anonymous client's connection. The deduplication table uses it to give each
  // anonymous client a fair share of the space reserved for large responses
  // (dedup/large_responses.h).
  uint8_t client_hash = 0;

  // If nonzero, the proposer's limit for this command, which replaces the one in
  // ClusterVersionRules. Members with different flags therefore compute the same result.
  //   - A transaction whose comparisons cost more keys fails with kAllowanceExceeded. It then has
  //     no effect, not even on deduplication, so it can be proposed again.
  //   - A lease revocation deletes at most this many keys.
  //   - For other requests, see CommandLimits.
  uint32_t allowance = 0;

  // Set if a transaction compares or sorts values (check_values.h).
  std::optional<ValueChecks> value_checks{};

  // The root's grant IDs for the leases that the request's puts name. Used only by other shards,
  // which store no leases. A lease that is not listed does not exist.
  //
  // In a revocation, the grant whose keys in other shards the proposer has checked, if it had to.
  std::vector<LeaseGrantId> lease_grants{};

  // If the proposer has asked the root about the leases, the slot that it had applied before then.
  // The command fails with kStaleLeaseCheck if the response may be outdated (shard/grant_fences.h).
  Slot lease_check_slot{};

  // A shard that is below this revision is raised to it before the request is executed. Another
  // shard has reached the revision (common/etcd/revision_clock.h).
  Revision min_revision = 0;

  bool is_deduplicated() const { return session || !request_id.empty(); }

  // Returns true if the cluster itself issued the command. Such commands bypass authorization.
  bool is_internal() const { return ballot_round != 0 || member; }

  friend bool operator==(const CommandHeader&, const CommandHeader&) = default;
};

struct Command {
  Request request{};
  CommandHeader header{};
};

// A member's limits for the commands that it proposes. Zero selects the cluster version's limit.
// Every value must fit in CommandHeader::allowance.
struct CommandLimits {
  // Returns CommandHeader::allowance. `scheduled` is the allowance from the write scheduler, if
  // any.
  uint32_t AllowanceFor(const Request& request, uint32_t scheduled = 0) const;

  int64_t max_auth_bytes = 0;
  int64_t max_revoked_keys = 0;
  int64_t max_extended_logins = 0;
  int64_t max_alarms = 0;
};

std::string EncodeCommand(const Request& request, const CommandHeader& header = {});

// Returns InvalidArgument unless `bytes` is exactly one command. Never reads out of bounds and
// never recurses deeper than kMaxTxnDepth.
absl::StatusOr<Command> DecodeCommand(absl::string_view bytes);

// Returns whether DecodeCommand would succeed. Runs the same decoder without copying keys or
// values.
bool IsDecodable(absl::string_view bytes);

// Returns whether the encoded command may make past revisions unreadable, without decoding it.
// That applies to a CompactRequest, and to a ShardRequest, which may compact or purge.
bool MayDiscardHistory(absl::string_view bytes);

// Returns the key of a put, or of a transaction's first comparison, without decoding the command.
// Returns an empty string for other commands. The result is only a hint, and points into `bytes`.
absl::string_view PeekKey(absl::string_view bytes);

// Part of the encoding, so raising it requires a new cluster version. Protobuf and JSON parsers
// stop at 100 levels, and a transaction takes three levels in JSON.
inline constexpr int kMaxTxnDepth = 32;

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_COMMAND_COMMAND_H_
