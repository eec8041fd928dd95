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
#ifndef SYNOD_SERVICES_KV_COMMAND_H_
#define SYNOD_SERVICES_KV_COMMAND_H_

#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/ids.h"
#include "services/kv/types.h"

namespace synod::kv {

// A client that has signed in.
struct Asker {
  std::string user{};     // empty: nobody
  uint64_t revision = 0;  // of the rights (rights.h) when it did

  friend bool operator==(const Asker&, const Asker&) = default;
};

// What a command says beside its request.
struct CommandHeader {
  // What the client calls this write, the same in each of its tries, of which one takes effect
  // (first_answers.h); empty: nothing.
  std::string request_id{};

  // Of a command that no client asked for: the ballot of the leader that decided it. Round 0: none.
  // It takes effect for requests about leases alone (types.h), which came with it.
  uint64_t ballot_round = 0;
  NodeId ballot_node{};

  // Who must have the rights for the request while authentication is on.
  Asker asker{};

  // Of a command that a member wants for itself, whoever leads: which one.
  NodeId member{};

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

#endif  // SYNOD_SERVICES_KV_COMMAND_H_
