// The command that sets the first revision of a restored cluster, and compacts all earlier ones. It
// is not a Request, because no running member proposes it. A restore writes it into the log as the
// member's vote for the slot after the restored state (services/node/recovery/restore.h).
//
// DecodeCommand() rejects the encoding, so a release without this command stops instead of
// computing another revision. The command never occurs in a cluster that such a release created.
#ifndef SYNOD_SERVICES_STORE_KV_COMMAND_FIRST_REVISION_H_
#define SYNOD_SERVICES_STORE_KV_COMMAND_FIRST_REVISION_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/strings/string_view.h"
#include "common/base/bytes.h"
#include "common/base/ids.h"
#include "services/store/kv/model/types.h"

namespace synod::kv {

inline constexpr Slot kFirstRevisionSlot{2};  // The command is invalid in any other slot.
// Takes the place of the format version, which is the first byte of the other commands.
inline constexpr uint8_t kFirstRevisionTag = 0xff;

inline std::string EncodeFirstRevision(Revision revision) {
  std::string bytes;
  AppendFixed(bytes, kFirstRevisionTag);
  AppendFixed(bytes, static_cast<uint64_t>(revision));
  return bytes;
}

// Returns nothing if `bytes` is not this command.
inline std::optional<Revision> DecodeFirstRevision(absl::string_view bytes) {
  ByteReader reader(bytes);
  if (reader.ReadFixed<uint8_t>() != kFirstRevisionTag) return std::nullopt;
  const auto revision = static_cast<Revision>(reader.ReadFixed<uint64_t>());
  return reader.done() ? std::optional(revision) : std::nullopt;
}

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_COMMAND_FIRST_REVISION_H_
