#include "common/http/header_list.h"

#include "common/base/check.h"

namespace synod {
namespace {

// Sized for the headers of a typical gRPC call, to avoid reallocation.
constexpr size_t kTypicalTextBytes = 384;
constexpr size_t kTypicalFieldCount = 12;

}  // namespace

// Not inlined, so that the common path of Add() stays short.
[[gnu::noinline]] void HeaderList::ReserveTypicalSize() {
  if (fields_.capacity() > 0) return;
  text_ = ByteBuffer(kTypicalTextBytes);
  fields_.reserve(kTypicalFieldCount);
}

void HeaderList::Add(absl::string_view name, absl::string_view value, bool never_index) {
  if (fields_.empty()) ReserveTypicalSize();
  name_filter_ |= FilterBit(name);
  const uint32_t name_offset = static_cast<uint32_t>(text_.size());
  fields_.push_back({name_offset, static_cast<uint32_t>(name.size()),
                     static_cast<uint32_t>(name_offset + name.size()),
                     static_cast<uint32_t>(value.size()), never_index});
  text_.append(name.data(), name.size());
  text_.append(value.data(), value.size());
}

void HeaderList::Append(const HeaderList& other) {
  const uint32_t base_offset = static_cast<uint32_t>(text_.size());
  text_.append(other.text_.data(), other.text_.size());
  name_filter_ |= other.name_filter_;
  for (Field field : other.fields_) {
    field.name_offset += base_offset;
    field.value_offset += base_offset;
    fields_.push_back(field);
  }
}

void HeaderList::Set(absl::string_view name, absl::string_view value) {
  for (Field& field : fields_) {
    if (NameOf(field) != name) continue;
    field.value_offset = static_cast<uint32_t>(text_.size());
    field.value_size = static_cast<uint32_t>(value.size());
    text_.append(value.data(), value.size());
    return;
  }
  SYNOD_CHECK(false) << "no field " << name;
}

void HeaderList::SetOrAdd(absl::string_view name, absl::string_view value, bool never_index) {
  if (Has(name)) return Set(name, value);
  Add(name, value, never_index);
}

void HeaderList::Clear() {
  text_.clear();
  fields_.clear();
  name_filter_ = 0;
}

HeaderList::NvArray HeaderList::ToNv(const HeaderHints& hints) const {
  NvArray nv(fields_.size());
  nghttp2_nv* next = nv.data();
  auto* base = reinterpret_cast<uint8_t*>(const_cast<char*>(text_.data()));
  for (const Field& field : fields_) {
    *next = {
        base + field.name_offset, base + field.value_offset, field.name_size, field.value_size,
        static_cast<uint8_t>(field.never_index ? NGHTTP2_NV_FLAG_NO_INDEX : NGHTTP2_NV_FLAG_NONE)};
    // nghttp2 copies a name and converts it to lowercase, unless NO_COPY_NAME is set.
    if (const char* name = hints.FindName({text_.data() + field.name_offset, field.name_size})) {
      next->name = reinterpret_cast<uint8_t*>(const_cast<char*>(name));
      next->flags |= NGHTTP2_NV_FLAG_NO_COPY_NAME;
    }
    ++next;
  }
  return nv;
}

}  // namespace synod
