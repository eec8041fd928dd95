// The value chosen in a slot: a no-op, a batch of commands, or a configuration change.
//
// A value is encoded once, by its proposer. The same bytes are logged and sent to peers, and the
// commands are decoded only when they are applied. Copies share the underlying bytes.
//
// The encoding starts with a kind byte. For kCommands, the commands come next, each encoded as
//   origin u64, sequence u64, length u32 (little-endian), payload, checksum u32
// For kConfiguration, exactly one such command follows, and its payload is a ConfigurationChange.
//
// Values are immutable after construction.
#ifndef SYNOD_SERVICES_PAXOS_VALUE_H_
#define SYNOD_SERVICES_PAXOS_VALUE_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "common/base/shared_bytes.h"

namespace synod::paxos {

// Uniquely identifies a command. The origin is the node that submitted the command. A node never
// reuses a sequence number, because after each restart it counts up from a new random 64-bit
// number.
struct CommandId {
  NodeId origin;
  uint64_t sequence = 0;

  friend auto operator<=>(const CommandId&, const CommandId&) = default;
};

enum class CommandKind : uint8_t {
  kRequest = 0,        // The payload is opaque to Paxos.
  kConfiguration = 1,  // The payload is a ConfigurationChange. Never batched.
};

// Computes Command::checksum in two steps, so that the payload can be hashed before an ID exists.
class CommandChecksum {
 public:
  CommandChecksum(CommandKind kind, absl::string_view payload);
  uint32_t WithId(CommandId id) const;

 private:
  uint64_t hash_;
};

// A command as submitted by its origin.
struct Command {
  CommandId id;
  std::string payload;
  CommandKind kind = CommandKind::kRequest;
  // Only the origin computes the checksum, so it also exposes damage in another member's memory.
  uint32_t checksum = CommandChecksum(kind, payload).WithId(id);
};

// Returns false if `command` does not match its checksum.
bool IsIntact(const Command& command);

// Returns the in-memory size of `command` in bytes. Includes the fixed overhead, which dominates
// for small payloads.
inline size_t SizeOf(const Command& command) {
  return sizeof command + command.payload.size();
}

// A command inside a Value. The payload points into the value's bytes.
struct CommandView {
  CommandId id;
  absl::string_view payload;
};

class Value {
 public:
  enum class Kind : uint8_t { kNoOp = 0, kCommands = 1, kConfiguration = 2 };

  // Creates a no-op.
  Value();

  // Precondition: `commands` is either a non-empty list of requests or a single configuration
  // change.
  static Value FromCommands(const std::vector<Command>& commands);

  // Parses the output of bytes(). Returns InvalidArgument if the encoding is truncated or
  // malformed.
  static absl::StatusOr<Value> Parse(std::string bytes);

  // Returns false if the output of bytes() does not match its checksums.
  static bool IsIntact(absl::string_view bytes);

  Kind kind() const;
  bool is_no_op() const { return kind() == Kind::kNoOp; }

  // Returns the full encoding, including the kind byte. Never empty.
  absl::string_view bytes() const { return *bytes_; }
  SharedBytes shared_bytes() const { return SharedBytes(bytes_); }

  // Returns the commands in order. The result is empty if kind() is not kCommands. The views remain
  // valid as long as any copy of this value exists.
  std::vector<CommandView> Commands() const;

  // Returns the configuration change command. The view remains valid as long as any copy of this
  // value exists. Precondition: kind() is kConfiguration.
  CommandView configuration() const;

  friend bool operator==(const Value& a, const Value& b) {
    return a.bytes_ == b.bytes_ || *a.bytes_ == *b.bytes_;
  }

 private:
  explicit Value(std::string bytes);

  std::shared_ptr<const std::string> bytes_;
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_VALUE_H_
