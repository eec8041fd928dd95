#include "common/http/header_list.h"

#include <new>

#include "common/base/check.h"

namespace synod {
namespace {

// The first allocation has 1 KiB, which suffices for the headers of a typical gRPC call.
constexpr size_t kMinFields = 16;
constexpr size_t kMinTextBytes = 384;

}  // namespace

void HeaderList::CopyAndPush(absl::string_view name, absl::string_view value, int flags) {
  if ((flags & NGHTTP2_NV_FLAG_NO_COPY_NAME) == 0) name = CopyText(name);
  Push(name, CopyText(value), flags);
}

HeaderList::State HeaderList::Grow(size_t fields, size_t text_bytes) {
  const State old = state_;
  const size_t old_text_bytes = old.wire_size - WireSizeOf(0) * old.size;
  const size_t capacity = std::max(kMinFields, 2 * size_t{old.size} + fields);
  text_bytes = std::max(kMinTextBytes, old_text_bytes + old_text_bytes / 4 + text_bytes);
  state_ = {.fields = static_cast<nghttp2_nv*>(
                ::operator new(capacity * sizeof(nghttp2_nv) + text_bytes)),
            .free_text_bytes = static_cast<uint32_t>(text_bytes),
            .capacity = static_cast<uint32_t>(capacity)};
  state_.free_text = reinterpret_cast<char*>(state_.fields + capacity);
  for (const nghttp2_nv& field : absl::MakeSpan(old.fields, old.size))
    CopyAndPush(NameOf(field), ValueOf(field), field.flags);
  return old;
}

void HeaderList::GrowAndAdd(absl::string_view name, absl::string_view value, int flags) {
  const State old = Grow(1, name.size() + value.size());
  CopyAndPush(name, value, flags);
  Free(old);
}

void HeaderList::Add(absl::string_view name, absl::string_view value, bool never_index) {
  if (!HasRoom(name.size() + value.size())) return GrowAndAdd(name, value, IndexFlag(never_index));
  CopyAndPush(name, value, IndexFlag(never_index));
}

void HeaderList::Append(const HeaderList& other) {
  const size_t text_bytes = other.wire_size() - WireSizeOf(0) * other.size();
  if (other.size() > state_.capacity - size() || text_bytes > state_.free_text_bytes)
    Free(Grow(other.size(), text_bytes));
  for (const nghttp2_nv& field : other.fields())
    CopyAndPush(NameOf(field), ValueOf(field), field.flags);
}

void HeaderList::Set(absl::string_view name, absl::string_view value) {
  const State old = value.size() > state_.free_text_bytes ? Grow(0, value.size()) : State();
  nghttp2_nv* const field = Find(name);
  SYNOD_CHECK(field != nullptr) << "no field " << name;
  state_.wire_size += static_cast<uint32_t>(value.size() - field->valuelen);
  field->value = BytesOf(CopyText(value));
  field->valuelen = value.size();
  Free(old);
}

void HeaderList::SetOrAdd(StaticHeaderName name, absl::string_view value, bool never_index) {
  if (Has(name.text())) return Set(name.text(), value);
  AddStatic(name, value, never_index);
}

void HeaderList::Clear() {
  char* const text = reinterpret_cast<char*>(state_.fields + state_.capacity);
  state_.free_text_bytes += static_cast<uint32_t>(std::exchange(state_.free_text, text) - text);
  state_.size = state_.wire_size = 0;
  state_.name_filter = 0;
}

}  // namespace synod
