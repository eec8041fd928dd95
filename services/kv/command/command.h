// The bytes of a command in the log: a header, mostly empty, and a request. Compact, versioned, the
// same on every platform.
//
// Replicas must make the same of one log, whatever releases they run, and a restart replays what an
// older release wrote. So it grows in one of two ways:
//   1. A new field of the header changes neither the state nor a result. Programs that do not know
//      it skip it.
//   2. Anything else is a new format: a new kind of request, or a field that takes effect, as those
//      of who asks do. Commands of older formats keep their meaning.
//      The peer protocol (peers/peer_codec.h) and the log's directory (storage/log/identity.h) get
//      a new version with it, so that no program applies what it would take for something else.
#ifndef SYNOD_SERVICES_KV_COMMAND_COMMAND_H_
#define SYNOD_SERVICES_KV_COMMAND_COMMAND_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "services/kv/types.h"

namespace synod::kv {

// A client that has signed in.
struct Principal {
  std::string user{};     // empty: nobody
  uint64_t revision = 0;  // of the rights (auth_store.h) when it did

  friend bool operator==(const Principal&, const Principal&) = default;
};

// A session accepts this many sequence numbers, starting at the first one that is still needed.
inline constexpr int64_t kSessionWindow = 1024;

// Identifies a write within a session (dedup/table.h).
struct SessionWrite {
  int64_t session = 0;       // OpenSessionResponse::id
  int64_t secret = 0;        // OpenSessionRequest::secret
  int64_t sequence = 0;      // not negative; the same in every attempt
  int64_t first_needed = 0;  // the owner will not retry any write with a lower sequence number

  friend bool operator==(const SessionWrite&, const SessionWrite&) = default;
};

// What a command says beside its request.
struct CommandHeader {
  // Chosen by the client, and the same in every attempt of a write (dedup/table.h); empty: none.
  std::string request_id{};

  // Of a command that no client asked for: the ballot of the leader that decided it. Round 0: none.
  // It takes effect for requests about leases alone (types.h), which came with it.
  uint64_t ballot_round = 0;
  NodeId ballot_node{};

  // Who must have the rights for the request while authentication is on.
  Principal principal{};

  // Of a command that a member wants for itself, whoever leads: which one.
  NodeId member{};

  // Takes precedence over request_id.
  std::optional<SessionWrite> session{};

  // A hash of the connection of an anonymous client. It divides the space for stored responses.
  uint8_t client_hash = 0;

  bool deduplicated() const { return session || !request_id.empty(); }

  // Whether the cluster itself asks, whom no rights bind.
  bool internal() const { return ballot_round != 0 || member; }

  friend bool operator==(const CommandHeader&, const CommandHeader&) = default;
};

struct Command {
  Request request{};
  CommandHeader header{};
};

std::string EncodeCommand(const Request& request, const CommandHeader& header = {});

// InvalidArgument when the bytes are not exactly one command; never reads outside them, never
// recurses deeper than kMaxTxnDepth.
absl::StatusOr<Command> DecodeCommand(absl::string_view bytes);

// Returns whether DecodeCommand would succeed. Runs the same decoder without copying keys or
// values.
bool IsDecodable(absl::string_view bytes);

inline constexpr int kMaxTxnDepth = 8;

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_COMMAND_COMMAND_H_
