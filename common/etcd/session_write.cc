#include "common/etcd/session_write.h"

#include <charconv>
#include <system_error>

namespace synod::etcd {

std::string FormatSessionWrite(const SessionWrite& write) {
  char text[4 * 17];  // Each field has at most 16 digits and a slash.
  char* position = text;
  for (const int64_t field :
       {write.session, write.secret, write.sequence, write.first_incomplete_sequence}) {
    position =
        std::to_chars(position, position + 16, static_cast<uint64_t>(field), /*base=*/16).ptr;
    *position++ = '/';
  }
  return std::string(text, position - 1);
}

std::optional<SessionWrite> ParseSessionWrite(absl::string_view text) {
  SessionWrite write;
  const char* position = text.data();
  const char* const end = position + text.size();
  for (int64_t* field :
       {&write.session, &write.secret, &write.sequence, &write.first_incomplete_sequence}) {
    if (field != &write.session) {
      if (position == end || *position != '/') return std::nullopt;
      ++position;
    }
    uint64_t number = 0;
    const auto [number_end, error] = std::from_chars(position, end, number, /*base=*/16);
    if (error != std::errc()) return std::nullopt;
    *field = static_cast<int64_t>(number);
    position = number_end;
  }
  if (position != end) return std::nullopt;
  return write;
}

}  // namespace synod::etcd
