// An ordered list of HTTP header fields. Names and values are stored exactly as received.
//
// A list needs one allocation, which holds the fields in nghttp2's format, followed by their text.
//
// Thread safety: none.
#ifndef SYNOD_COMMON_HTTP_HEADER_LIST_H_
#define SYNOD_COMMON_HTTP_HEADER_LIST_H_

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <utility>

#include "absl/strings/string_view.h"
#include "absl/types/span.h"
#include "common/http/header_hints.h"

namespace synod {

class HeaderList {
 public:
  HeaderList() = default;
  HeaderList(const HeaderList& other) { Append(other); }
  // A list that has been moved from is empty.
  HeaderList(HeaderList&& other) noexcept : state_(std::exchange(other.state_, {})) {}
  HeaderList& operator=(HeaderList other) noexcept {
    std::swap(state_, other.state_);
    return *this;
  }
  ~HeaderList() { Free(state_); }

  // Appends a field. `never_index` is the HPACK flag that keeps the field out of compression
  // tables. The flag is preserved when the field is forwarded. The arguments of all methods may
  // point into this list.
  void Add(absl::string_view name, absl::string_view value, bool never_index = false);

  // Like Add(), but the name is never copied or validated again.
  void AddStatic(StaticHeaderName name, absl::string_view value, bool never_index = false) {
    if (!HasRoom(value.size())) [[unlikely]] {
      return GrowAndAdd(name.text(), value, IndexFlag(never_index) | NGHTTP2_NV_FLAG_NO_COPY_NAME);
    }
    Push(name.text(), CopyText(value), IndexFlag(never_index) | NGHTTP2_NV_FLAG_NO_COPY_NAME);
  }

  // Appends all fields of `other`, which must be another list.
  void Append(const HeaderList& other);

  bool empty() const { return size() == 0; }
  size_t size() const { return state_.size; }

  // Accessors for the field at index `i`.
  absl::string_view name(size_t i) const { return NameOf(fields()[i]); }
  absl::string_view value(size_t i) const { return ValueOf(fields()[i]); }
  bool has_static_name(size_t i) const { return HasStaticName(fields()[i]); }

  // Returns the fields for nghttp2's submit functions. Valid until the list is modified.
  absl::Span<const nghttp2_nv> fields() const { return {state_.fields, state_.size}; }

  // Returns the size as defined in RFC 9113, section 6.5.2: names, values, and 32 bytes per field.
  size_t wire_size() const { return state_.wire_size; }

  // Returns the value of the first field named `name`, or a null view (data() == nullptr) if there
  // is none. It is inline, so that the comparisons with a constant name need no calls.
  [[gnu::always_inline]] absl::string_view Get(absl::string_view name) const {
    const nghttp2_nv* const field = Find(name);
    return field == nullptr ? absl::string_view() : ValueOf(*field);
  }

  // Returns true if there is a field named `name`, even if its value is empty.
  [[gnu::always_inline]] bool Has(absl::string_view name) const { return Find(name) != nullptr; }

  // Replaces the value of the first field named `name`. Precondition: the field exists.
  void Set(absl::string_view name, absl::string_view value);

  // Like Set(), but appends the field if it does not exist.
  void SetOrAdd(StaticHeaderName name, absl::string_view value, bool never_index = false);

  // Removes every field for which `matches(name)` returns true.
  template <class Predicate>
  void RemoveIf(Predicate matches) {
    const nghttp2_nv* const end =
        std::remove_if(state_.fields, state_.fields + state_.size, [&](const nghttp2_nv& field) {
          if (!matches(NameOf(field))) return false;
          state_.wire_size -= WireSizeOf(field.namelen + field.valuelen);
          return true;
        });
    state_.size = static_cast<uint32_t>(end - state_.fields);
  }

  // Keeps the memory.
  void Clear();

 private:
  struct State {
    nghttp2_nv* fields = nullptr;  // Owns the allocation.
    char* free_text = nullptr;     // The unused end of the allocation.
    uint32_t free_text_bytes = 0;
    uint32_t size = 0;
    uint32_t capacity = 0;  // In fields.
    uint32_t wire_size = 0;
    // A Bloom filter of the names. Most lookups are for absent fields, and so they need no search.
    uint64_t name_filter = 0;
  };

  static absl::string_view NameOf(const nghttp2_nv& field) {
    return {reinterpret_cast<const char*>(field.name), field.namelen};
  }
  static absl::string_view ValueOf(const nghttp2_nv& field) {
    return {reinterpret_cast<const char*>(field.value), field.valuelen};
  }
  static uint8_t* BytesOf(absl::string_view text) {
    return reinterpret_cast<uint8_t*>(const_cast<char*>(text.data()));
  }
  static bool HasStaticName(const nghttp2_nv& field) {
    return (field.flags & NGHTTP2_NV_FLAG_NO_COPY_NAME) != 0;
  }
  static int IndexFlag(bool never_index) { return never_index ? NGHTTP2_NV_FLAG_NO_INDEX : 0; }
  static uint32_t WireSizeOf(size_t text_bytes) { return static_cast<uint32_t>(text_bytes + 32); }
  static uint64_t FilterBit(absl::string_view name) {
    const size_t hash = name.empty() ? 0 : 5 * name.size() + static_cast<uint8_t>(name.back());
    return uint64_t{1} << (hash % 64);
  }
  static void Free(const State& state) {
    if (state.fields != nullptr) ::operator delete(state.fields);
  }

  [[gnu::always_inline]] nghttp2_nv* Find(absl::string_view name) const {
    if ((state_.name_filter & FilterBit(name)) == 0) return nullptr;
    for (nghttp2_nv* field = state_.fields; field != state_.fields + state_.size; ++field) {
      if (field->namelen == name.size() && std::memcmp(field->name, name.data(), name.size()) == 0)
        return field;
    }
    return nullptr;
  }

  bool HasRoom(size_t text_bytes) const {
    return state_.size < state_.capacity && text_bytes <= state_.free_text_bytes;
  }
  // The next three methods require room.
  absl::string_view CopyText(absl::string_view text) {
    char* const copy = std::exchange(state_.free_text, state_.free_text + text.size());
    state_.free_text_bytes -= static_cast<uint32_t>(text.size());
    if (!text.empty()) std::memcpy(copy, text.data(), text.size());
    return {copy, text.size()};
  }
  void Push(absl::string_view name, absl::string_view value, int flags) {
    state_.fields[state_.size++] = {BytesOf(name), BytesOf(value), name.size(), value.size(),
                                    static_cast<uint8_t>(flags)};
    state_.wire_size += WireSizeOf(name.size() + value.size());
    state_.name_filter |= FilterBit(name);
  }
  void CopyAndPush(absl::string_view name, absl::string_view value, int flags);

  // Moves the fields to an allocation with room for `fields` more, which have `text_bytes`. Returns
  // the previous state, which the caller must free.
  State Grow(size_t fields, size_t text_bytes);
  void GrowAndAdd(absl::string_view name, absl::string_view value, int flags);

  State state_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_HEADER_LIST_H_
