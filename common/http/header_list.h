// An ordered list of HTTP header fields. Names and values are stored exactly as received.
//
// All text is kept in a single buffer, so a list needs two allocations regardless of the number of
// fields.
//
// Thread safety: none.
#ifndef SYNOD_COMMON_HTTP_HEADER_LIST_H_
#define SYNOD_COMMON_HTTP_HEADER_LIST_H_

#include <nghttp2/nghttp2.h>

#include <cstddef>
#include <cstdint>
#include <cstring>
#include <vector>

#include "absl/container/inlined_vector.h"
#include "absl/strings/string_view.h"
#include "common/base/byte_buffer.h"
#include "common/http/header_hints.h"

namespace synod {

class HeaderList {
 public:
  // Appends a field. `never_index` is the HPACK flag that keeps the field out of compression
  // tables. The flag is preserved when the field is forwarded.
  void Add(absl::string_view name, absl::string_view value, bool never_index = false);

  // Appends all fields of `other`.
  void Append(const HeaderList& other);

  bool empty() const { return fields_.empty(); }
  size_t size() const { return fields_.size(); }

  // Accessors for the name and the value of the field at index `i`.
  absl::string_view name(size_t i) const { return NameOf(fields_[i]); }
  absl::string_view value(size_t i) const { return ValueOf(fields_[i]); }

  // Returns the size as defined in RFC 9113, section 6.5.2: names, values, and 32 bytes per field.
  size_t wire_size() const { return text_.size() + 32 * fields_.size(); }

  // Returns the value of the first field named `name`, or a null view (data() == nullptr) if there
  // is none. It is inline, so that the comparisons with a constant name need no calls.
  [[gnu::always_inline]] absl::string_view Get(absl::string_view name) const {
    if ((name_filter_ & FilterBit(name)) == 0) return absl::string_view();
    for (const Field& field : fields_) {
      if (field.name_size != name.size()) continue;
      if (std::memcmp(NameOf(field).data(), name.data(), name.size()) == 0) return ValueOf(field);
    }
    return absl::string_view();
  }

  // Returns true if there is a field named `name`, even if its value is empty.
  bool Has(absl::string_view name) const { return Get(name).data() != nullptr; }

  // Replaces the value of the first field named `name`. Precondition: the field exists.
  void Set(absl::string_view name, absl::string_view value);

  // Like Set(), but appends the field if it does not exist.
  void SetOrAdd(absl::string_view name, absl::string_view value, bool never_index = false);

  // Removes every field for which `matches(name)` returns true.
  template <class Predicate>
  void RemoveIf(Predicate matches) {
    std::erase_if(fields_, [&](const Field& field) { return matches(NameOf(field)); });
  }

  void Clear();

  // The fields in the format required by nghttp2's submit functions. The entries point into this
  // list and are valid until the list is modified.
  using NvArray = absl::InlinedVector<nghttp2_nv, 24>;
  NvArray ToNv(const HeaderHints& hints) const;

 private:
  struct Field {
    uint32_t name_offset;
    uint32_t name_size;
    uint32_t value_offset;
    uint32_t value_size;
    bool never_index;
  };

  absl::string_view NameOf(const Field& field) const {
    return absl::string_view(text_.data() + field.name_offset, field.name_size);
  }
  absl::string_view ValueOf(const Field& field) const {
    return absl::string_view(text_.data() + field.value_offset, field.value_size);
  }

  static uint64_t FilterBit(absl::string_view name) {
    const size_t hash = name.empty() ? 0 : 5 * name.size() + static_cast<uint8_t>(name.back());
    return uint64_t{1} << (hash % 64);
  }
  void ReserveTypicalSize();

  ByteBuffer text_;
  std::vector<Field> fields_;
  // A Bloom filter of the names. Most lookups are for absent fields, and so they need no search.
  uint64_t name_filter_ = 0;
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_HEADER_LIST_H_
