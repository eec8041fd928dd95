// A set of keys, as ranges that neither overlap nor touch.
//
// Values; not thread-safe.
#ifndef SYNOD_SERVICES_KV_KEY_SET_H_
#define SYNOD_SERVICES_KV_KEY_SET_H_

#include <cstddef>
#include <functional>
#include <map>
#include <optional>
#include <string>

#include "absl/strings/string_view.h"
#include "services/kv/key_range.h"

namespace synod::kv {

class KeySet {
 public:
  // An empty span adds nothing.
  void Add(Span span);
  void Add(const KeySet& other);

  bool Contains(absl::string_view key) const;
  // Its lower bound and every key up to the upper one.
  bool Covers(const Span& span) const;

  // Returns the first maximal span at or after `from` that has no key of the set, or nullopt if the
  // set contains every key from there on.
  std::optional<Span> NextGap(absl::string_view from) const;

 private:
  // From the lower bound to the upper one, which is empty at the end of all keys.
  using Ranges = std::map<std::string, std::string, std::less<>>;

  // The range that `key` lies in, or the end.
  Ranges::const_iterator Find(absl::string_view key) const;

  Ranges ranges_;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_KEY_SET_H_
