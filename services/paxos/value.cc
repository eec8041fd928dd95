#include "services/paxos/value.h"

#include <utility>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/base/xxh3.h"

namespace synod::paxos {
namespace {

constexpr size_t kCommandOverheadBytes = 8 + 8 + 4 + 4;

// `synodctl convert` reads logs of release 1.1.0, which set the upper four bits of the kind byte.
Value::Kind KindOf(absl::string_view value) {
  const auto byte = static_cast<uint8_t>(value[0]);
  return static_cast<Value::Kind>(byte > 0xf0 ? byte - 0xf0 : byte);
}

CommandView ReadCommand(ByteReader& reader, uint32_t* checksum = nullptr) {
  const NodeId origin(reader.ReadFixed<uint64_t>());
  const auto sequence = reader.ReadFixed<uint64_t>();
  const absl::string_view payload = reader.ReadBytes();
  const auto stored_checksum = reader.ReadFixed<uint32_t>();
  if (checksum != nullptr) *checksum = stored_checksum;
  return {{origin, sequence}, payload};
}

// All no-ops share one buffer, because they are common after elections.
std::shared_ptr<const std::string> NoOpBytes() {
  static const auto* const bytes = new std::shared_ptr<const std::string>(
      std::make_shared<const std::string>(1, static_cast<char>(Value::Kind::kNoOp)));
  return *bytes;
}

}  // namespace

CommandChecksum::CommandChecksum(CommandKind kind, absl::string_view payload)
    : hash_(Xxh3(payload) + static_cast<uint64_t>(kind)) {}

uint32_t CommandChecksum::WithId(CommandId id) const {
  const uint64_t parts[] = {hash_, id.origin.value(), id.sequence};
  return static_cast<uint32_t>(XXH3_64bits(parts, sizeof parts));
}

bool IsIntact(const Command& command) {
  return command.checksum == CommandChecksum(command.kind, command.payload).WithId(command.id);
}

Value::Value() : bytes_(NoOpBytes()) {}

Value::Value(std::string bytes) : bytes_(std::make_shared<const std::string>(std::move(bytes))) {}

Value Value::FromCommands(const std::vector<Command>& commands) {
  SYNOD_CHECK(!commands.empty());
  const CommandKind kind = commands[0].kind;
  size_t size = 1;
  for (const Command& command : commands) {
    SYNOD_CHECK(command.kind == kind) << "mixed command kinds in one value";
    size += kCommandOverheadBytes + command.payload.size();
  }
  SYNOD_CHECK(kind == CommandKind::kRequest || commands.size() == 1);
  std::string bytes;
  bytes.reserve(size);
  bytes.push_back(
      static_cast<char>(kind == CommandKind::kRequest ? Kind::kCommands : Kind::kConfiguration));
  for (const Command& command : commands) {
    AppendFixed(bytes, command.id.origin.value());
    AppendFixed(bytes, command.id.sequence);
    AppendBytes(bytes, command.payload);
    AppendFixed(bytes, command.checksum);
  }
  return Value(std::move(bytes));
}

absl::StatusOr<Value> Value::Parse(std::string bytes) {
  if (bytes.empty()) return absl::InvalidArgumentError("value: missing kind byte");
  switch (KindOf(bytes)) {
    case Kind::kNoOp:
      if (bytes.size() != 1) return absl::InvalidArgumentError("value: no-op has a payload");
      return Value();
    case Kind::kConfiguration: {
      ByteReader reader(absl::string_view(bytes).substr(1));
      ReadCommand(reader);
      if (!reader.done())
        return absl::InvalidArgumentError("value: expected exactly one configuration change");
      return Value(std::move(bytes));
    }
    case Kind::kCommands: {
      ByteReader reader(absl::string_view(bytes).substr(1));
      if (reader.remaining().empty()) return absl::InvalidArgumentError("value: empty batch");
      while (reader.ok() && !reader.remaining().empty()) ReadCommand(reader);
      if (!reader.ok()) return absl::InvalidArgumentError("value: truncated command");
      return Value(std::move(bytes));
    }
  }
  return absl::InvalidArgumentError("value: unknown kind");
}

bool Value::IsIntact(absl::string_view bytes) {
  if (bytes.empty() || KindOf(bytes) > Kind::kConfiguration) return false;
  if (KindOf(bytes) == Kind::kNoOp) return bytes.size() == 1;
  const CommandKind kind =
      KindOf(bytes) == Kind::kCommands ? CommandKind::kRequest : CommandKind::kConfiguration;
  ByteReader reader(bytes.substr(1));
  do {
    uint32_t checksum = 0;
    const CommandView command = ReadCommand(reader, &checksum);
    if (!reader.ok() || checksum != CommandChecksum(kind, command.payload).WithId(command.id))
      return false;
  } while (!reader.done());
  return true;
}

Value::Kind Value::kind() const {
  return KindOf(*bytes_);
}

std::vector<CommandView> Value::Commands() const {
  std::vector<CommandView> commands;
  if (kind() != Kind::kCommands) return commands;
  ByteReader reader(absl::string_view(*bytes_).substr(1));
  while (reader.ok() && !reader.remaining().empty()) commands.push_back(ReadCommand(reader));
  return commands;
}

CommandView Value::configuration() const {
  SYNOD_CHECK(kind() == Kind::kConfiguration);
  ByteReader reader(absl::string_view(*bytes_).substr(1));
  return ReadCommand(reader);
}

}  // namespace synod::paxos
