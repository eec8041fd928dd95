#include "services/paxos/value.h"

#include <xxhash.h>

#include <algorithm>
#include <utility>

#include "common/base/bytes.h"
#include "common/base/check.h"

namespace synod::paxos {
namespace {

constexpr size_t kCommandHeaderBytes = 8 + 8 + 4;

// Several bits, so that one flipped bit cannot turn the verification off.
constexpr uint8_t kChecksumFlag = 0xf0;

bool HasChecksums(absl::string_view value) {
  return (static_cast<uint8_t>(value[0]) & kChecksumFlag) == kChecksumFlag;
}

Value::Kind KindOf(absl::string_view value) {
  return static_cast<Value::Kind>(static_cast<uint8_t>(value[0]) ^
                                  (HasChecksums(value) ? kChecksumFlag : 0));
}

CommandView ReadCommand(ByteReader& reader, bool skip_checksum) {
  const NodeId origin(reader.ReadFixed<uint64_t>());
  const auto sequence = reader.ReadFixed<uint64_t>();
  const absl::string_view payload = reader.ReadBytes();
  if (skip_checksum) reader.ReadFixed<uint32_t>();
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
    : hash_(XXH3_64bits(payload.data(), payload.size()) + static_cast<uint64_t>(kind)) {}

uint32_t CommandChecksum::WithId(CommandId id) const {
  const uint64_t parts[] = {hash_, id.origin.value(), id.sequence};
  return std::max(static_cast<uint32_t>(XXH3_64bits(parts, sizeof parts)), uint32_t{1});
}

bool IsIntact(const Command& command) {
  return command.checksum == 0 ||
         command.checksum == CommandChecksum(command.kind, command.payload).WithId(command.id);
}

Value::Value() : bytes_(NoOpBytes()) {}

Value::Value(std::string bytes) : bytes_(std::make_shared<const std::string>(std::move(bytes))) {}

Value Value::FromCommands(const std::vector<Command>& commands) {
  SYNOD_CHECK(!commands.empty());
  const CommandKind kind = commands[0].kind;
  const bool has_checksums =
      std::ranges::any_of(commands, [](const Command& command) { return command.checksum != 0; });
  size_t size = 1 + (has_checksums ? commands.size() * sizeof(uint32_t) : 0);
  for (const Command& command : commands) {
    SYNOD_CHECK(command.kind == kind) << "mixed command kinds in one value";
    size += kCommandHeaderBytes + command.payload.size();
  }
  SYNOD_CHECK(kind == CommandKind::kRequest || commands.size() == 1);
  std::string bytes;
  bytes.reserve(size);
  bytes.push_back(
      static_cast<char>(kind == CommandKind::kRequest ? Kind::kCommands : Kind::kConfiguration));
  if (has_checksums) bytes[0] = static_cast<char>(bytes[0] | kChecksumFlag);
  for (const Command& command : commands) {
    AppendFixed(bytes, command.id.origin.value());
    AppendFixed(bytes, command.id.sequence);
    AppendBytes(bytes, command.payload);
    if (!has_checksums) continue;
    AppendFixed<uint32_t>(bytes, command.checksum != 0
                                     ? command.checksum
                                     : CommandChecksum(kind, command.payload).WithId(command.id));
  }
  return Value(std::move(bytes));
}

absl::StatusOr<Value> Value::Parse(std::string bytes) {
  if (bytes.empty()) return absl::InvalidArgumentError("value: missing kind byte");
  switch (KindOf(bytes)) {
    case Kind::kNoOp:
      if (bytes.size() != 1 || HasChecksums(bytes))
        return absl::InvalidArgumentError("value: no-op has a payload");
      return Value();
    case Kind::kConfiguration: {
      ByteReader reader(absl::string_view(bytes).substr(1));
      ReadCommand(reader, HasChecksums(bytes));
      if (!reader.done())
        return absl::InvalidArgumentError("value: expected exactly one configuration change");
      return Value(std::move(bytes));
    }
    case Kind::kCommands: {
      ByteReader reader(absl::string_view(bytes).substr(1));
      if (reader.remaining().empty()) return absl::InvalidArgumentError("value: empty batch");
      while (reader.ok() && !reader.remaining().empty()) ReadCommand(reader, HasChecksums(bytes));
      if (!reader.ok()) return absl::InvalidArgumentError("value: truncated command");
      return Value(std::move(bytes));
    }
  }
  return absl::InvalidArgumentError("value: unknown kind");
}

bool Value::IsIntact(absl::string_view bytes) {
  if (bytes.empty() || KindOf(bytes) > Kind::kConfiguration) return false;
  if (KindOf(bytes) == Kind::kNoOp) return bytes.size() == 1;
  if (!HasChecksums(bytes)) return true;
  const CommandKind kind =
      KindOf(bytes) == Kind::kCommands ? CommandKind::kRequest : CommandKind::kConfiguration;
  ByteReader reader(bytes.substr(1));
  do {
    const CommandView command = ReadCommand(reader, /*skip_checksum=*/false);
    const auto checksum = reader.ReadFixed<uint32_t>();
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
  while (reader.ok() && !reader.remaining().empty())
    commands.push_back(ReadCommand(reader, HasChecksums(*bytes_)));
  return commands;
}

CommandView Value::configuration() const {
  SYNOD_CHECK(kind() == Kind::kConfiguration);
  ByteReader reader(absl::string_view(*bytes_).substr(1));
  return ReadCommand(reader, HasChecksums(*bytes_));
}

}  // namespace synod::paxos
