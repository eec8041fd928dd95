// A serialization scheme in which one function defines both encoding and decoding. The function
//
//   template <class Codec> void Fields(Codec& codec, Of<Codec, T>& value);
//
// lists the fields of T in order. FieldWriter appends the fields, and FieldReader parses them.
//
// `Kinds` is a template parameter of both classes. `Kinds::Of<T>()` returns the tag that identifies
// T in a variant. `Kinds` and the Fields() overloads must be in the same namespace.
#ifndef SYNOD_SERVICES_STORE_KV_COMMAND_FIELD_CODEC_H_
#define SYNOD_SERVICES_STORE_KV_COMMAND_FIELD_CODEC_H_

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <type_traits>
#include <variant>
#include <vector>

#include "absl/strings/string_view.h"
#include "common/base/byte_buffer.h"
#include "common/base/bytes.h"
#include "common/base/ids.h"

namespace synod::kv {

// `const T` for a writer and `T` for a reader.
template <class Codec, class T>
using Of = std::conditional_t<Codec::kIsWriter, const T, T>;

inline constexpr uint8_t kExtensionTag = 0xff;

template <class Kinds>
class FieldWriter {
 public:
  static constexpr bool kIsWriter = true;

  explicit FieldWriter(size_t expected_bytes) : out_(expected_bytes) {}

  // Returns the size of the string.
  size_t Bytes(const std::string& value) {
    AppendBytes(out_, value);
    return value.size();
  }
  void Bool(bool value) { AppendFixed(out_, static_cast<uint8_t>(value)); }

  // Appends a varint, because most numbers in most requests are zero.
  void Number(int64_t value) {
    auto remaining_bits = static_cast<uint64_t>(value);
    for (; remaining_bits >= 0x80; remaining_bits >>= 7)
      AppendFixed(out_, static_cast<uint8_t>(remaining_bits | 0x80));
    AppendFixed(out_, static_cast<uint8_t>(remaining_bits));
  }

  void Id(NodeId value) { AppendFixed(out_, value.value()); }

  template <class E>
  void Enum(E value, E /*max_value*/) {
    AppendFixed(out_, static_cast<uint8_t>(value));
  }

  template <class T>
  void List(const std::vector<T>& list) {
    AppendFixed(out_, static_cast<uint32_t>(list.size()));
    for (const T& item : list) Fields(*this, item);
  }

  template <class T>
  void Optional(const std::optional<T>& value) {
    Bool(value.has_value());
    if (value.has_value()) Fields(*this, *value);
  }

  template <class... T>
  void OneOf(const std::variant<T...>& value) {
    std::visit(
        [this](const auto& alternative) {
          AppendFixed(out_, Kinds::template Of<std::decay_t<decltype(alternative)>>());
          Fields(*this, alternative);
        },
        value);
  }

  // Writes nothing if `value` is null, so it can be added to an existing encoding. It must be the
  // last field of a variant's alternative that only another variant can follow.
  template <class T, class FieldList>
  void Extension(const std::shared_ptr<const T>& value, FieldList fields) {
    if (value == nullptr) return;
    AppendFixed(out_, kExtensionTag);
    fields(*value);
  }

  void BeginNested() {}
  void EndNested() {}

  std::string Finish() && { return out_.Release(); }

 protected:
  ByteBuffer out_;
};

// Parses the output of FieldWriter and never reads out of bounds. If the input is malformed, done()
// returns false.
template <class Kinds>
class FieldReader {
 public:
  static constexpr bool kIsWriter = false;

  // `max_depth` limits the nesting depth of values.
  FieldReader(absl::string_view bytes, int max_depth) : reader_(bytes), max_depth_(max_depth) {}

  size_t Bytes(std::string& value) {
    const absl::string_view bytes = reader_.ReadBytes();
    if (!validate_only_) value.assign(bytes.data(), bytes.size());
    return bytes.size();
  }

  void Bool(bool& value) {
    const auto byte = reader_.ReadFixed<uint8_t>();
    Expect(byte <= 1);
    value = byte == 1;
  }

  void Number(int64_t& value) {
    auto byte = reader_.ReadFixed<uint8_t>();
    uint64_t number = byte & 0x7f;
    for (int shift = 7; byte >= 0x80; shift += 7) {
      byte = reader_.ReadFixed<uint8_t>();
      // Accept only the canonical varint encoding. The tenth byte must not overflow 64 bits, and
      // the last byte of a multibyte varint must not be zero.
      Expect(byte != 0 && (shift < 63 || byte == 1));
      if (!ok()) return;
      number |= static_cast<uint64_t>(byte & 0x7f) << shift;
    }
    value = static_cast<int64_t>(number);
  }

  void Id(NodeId& value) { value = NodeId(reader_.ReadFixed<uint64_t>()); }

  template <class E>
  void Enum(E& value, E max_value) {
    const auto byte = reader_.ReadFixed<uint8_t>();
    Expect(byte <= static_cast<uint8_t>(max_value));
    if (ok()) value = static_cast<E>(byte);
  }

  // Trusts the encoded item count only up to a small limit, so that malformed input cannot cause a
  // large allocation.
  template <class T>
  void List(std::vector<T>& list) {
    const auto size = reader_.ReadFixed<uint32_t>();
    constexpr uint32_t kMaxReservedItems = 128;
    if (!validate_only_ && ok()) list.reserve(std::min(size, kMaxReservedItems));
    for (uint32_t i = 0; i < size && ok(); ++i) {
      if (validate_only_) list.clear();
      Fields(*this, list.emplace_back());
    }
  }

  template <class T>
  void Optional(std::optional<T>& value) {
    bool present = false;
    Bool(present);
    if (present) Fields(*this, value.emplace());
  }

  template <class... T>
  void OneOf(std::variant<T...>& value) {
    const auto kind = reader_.ReadFixed<uint8_t>();
    const bool is_known_kind =
        ((kind == Kinds::template Of<T>() && (Fields(*this, value.template emplace<T>()), true)) ||
         ...);
    Expect(is_known_kind);
  }

  template <class T, class FieldList>
  void Extension(std::shared_ptr<const T>& value, FieldList fields) {
    if (ByteReader(reader_.remaining()).ReadFixed<uint8_t>() != kExtensionTag) return;
    reader_.ReadFixed<uint8_t>();
    auto extension = std::make_shared<T>();
    fields(*extension);
    value = std::move(extension);
  }

  // Makes the reader validate its input without copying strings or keeping list items. The output
  // values are then unspecified, and only done() is meaningful.
  void ValidateOnly() { validate_only_ = true; }

  void BeginNested() { Expect(++depth_ <= max_depth_); }
  void EndNested() { --depth_; }

  // Marks the input as malformed unless `condition` holds.
  void Expect(bool condition) { valid_ = valid_ && condition; }

  bool done() const { return ok() && reader_.done(); }

 protected:
  bool ok() const { return valid_ && reader_.ok(); }

  ByteReader reader_;

 private:
  const int max_depth_;
  int depth_ = 0;
  bool valid_ = true;
  bool validate_only_ = false;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_COMMAND_FIELD_CODEC_H_
