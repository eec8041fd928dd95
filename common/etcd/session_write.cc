#include "common/etcd/session_write.h"

#include <charconv>
#include <system_error>

#include "absl/strings/str_cat.h"

namespace synod::etcd {

std::string FormatSessionWrite(const SessionWrite& write) {
  return absl::StrCat(absl::Hex(write.session), "/", absl::Hex(write.secret), "/",
                      absl::Hex(write.sequence), "/", absl::Hex(write.first_incomplete_sequence));
}

std::optional<SessionWrite> ParseSessionWrite(absl::string_view text) {
  SessionWrite write;
  const char* position = text.data();
  const char* const end = position + text.size();
  for (int64_t* field :
       {&write.session, &write.secret, &write.sequence, &write.first_incomplete_sequence}) {
    if (field != &write.session && (position == end || *position++ != '/')) return std::nullopt;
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
