#include "common/grpc/gateway/json_codec.h"

#include <google/protobuf/io/zero_copy_stream.h>
#include <google/protobuf/io/zero_copy_stream_impl_lite.h>
#include <google/protobuf/util/json_util.h>
#include <google/protobuf/util/type_resolver_util.h>

#include <algorithm>
#include <cstdint>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"

namespace synod {
namespace {

namespace protobuf = google::protobuf;

constexpr char kTypeUrlPrefix[] = "synod";
constexpr size_t kMinGrowthBytes = 1 << 10;
constexpr size_t kMaxGrowthBytes = 1 << 20;
constexpr int kMaxJsonDepth = 100;

std::string TypeUrl(const protobuf::Descriptor& type) {
  return absl::StrCat(kTypeUrlPrefix, "/", type.full_name());
}

// An output stream that appends to a string and reserves memory from a budget as the string grows.
class BudgetedOutputStream final : public protobuf::io::ZeroCopyOutputStream {
 public:
  BudgetedOutputStream(std::string* out, MemoryShare* memory)
      : out_(*out), memory_(*memory), initial_size_(out->size()) {}

  bool Next(void** data, int* size) override {
    const size_t written = out_.size();
    const size_t growth = std::clamp(written, kMinGrowthBytes, kMaxGrowthBytes);
    out_of_memory_ = !memory_.Resize(std::max(written + growth, memory_.charged_bytes()));
    if (out_of_memory_) return false;
    out_.resize(written + growth);
    *data = out_.data() + written;
    *size = static_cast<int>(growth);
    return true;
  }
  void BackUp(int count) override { out_.resize(out_.size() - static_cast<size_t>(count)); }
  int64_t ByteCount() const override { return static_cast<int64_t>(out_.size() - initial_size_); }

  bool out_of_memory() const { return out_of_memory_; }

 private:
  std::string& out_;
  MemoryShare& memory_;
  const size_t initial_size_;
  bool out_of_memory_ = false;
};

}  // namespace

JsonCodec::JsonCodec()
    : type_resolver_(protobuf::util::NewTypeResolverForDescriptorPool(
          kTypeUrlPrefix, protobuf::DescriptorPool::generated_pool())) {}

absl::StatusOr<std::string> JsonCodec::Parse(const protobuf::Descriptor& type,
                                             absl::string_view json) const {
  protobuf::util::JsonParseOptions options;
  options.ignore_unknown_fields = true;
  std::string message;
  const auto status = protobuf::util::JsonToBinaryString(
      type_resolver_.get(), TypeUrl(type), {json.data(), json.size()}, &message, options);
  if (status.ok()) return message;
  // Keep only the first line. The remaining lines point at the error location.
  const absl::string_view text(status.message().data(), status.message().size());
  return absl::InvalidArgumentError(absl::StrCat(
      "invalid JSON: ", absl::StripLeadingAsciiWhitespace(text.substr(0, text.find('\n')))));
}

absl::Status JsonCodec::Print(const protobuf::Descriptor& type, absl::string_view message,
                              MemoryShare& memory, std::string& out) const {
  protobuf::util::JsonPrintOptions options;
  options.preserve_proto_field_names = true;
  protobuf::io::ArrayInputStream input(message.data(), static_cast<int>(message.size()));
  BudgetedOutputStream output(&out, &memory);
  const auto status = protobuf::util::BinaryToJsonStream(type_resolver_.get(), TypeUrl(type),
                                                         &input, &output, options);
  if (output.out_of_memory()) {
    return absl::ResourceExhaustedError(
        "synod: not enough memory to encode the response as JSON; request less data or use gRPC");
  }
  return status.ok() ? absl::OkStatus()
                     : absl::InternalError("synod: failed to encode the response as JSON");
}

absl::StatusOr<std::optional<std::string>> JsonObjectSplitter::Next() {
  for (; scan_offset_ < text_.size(); ++scan_offset_) {
    const char c = text_[scan_offset_];
    if (depth_ == 0 && absl::ascii_isspace(static_cast<unsigned char>(c))) {
      ++object_offset_;
    } else if (depth_ == 0 && c != '{') {
      return absl::InvalidArgumentError("invalid JSON: expected an object");
    } else if (in_string_) {
      in_string_ = escaped_ || c != '"';
      escaped_ = !escaped_ && c == '\\';
    } else if (c == '"') {
      in_string_ = true;
    } else if (c == '{' || c == '[' || c == ',') {
      if (c != ',' && ++depth_ > kMaxJsonDepth) {
        return absl::InvalidArgumentError(
            absl::StrCat("invalid JSON: nested more than ", kMaxJsonDepth, " levels deep"));
      }
      if (++value_count_ > max_values_) {
        return absl::InvalidArgumentError(
            absl::StrCat("invalid JSON: more than ", max_values_, " values"));
      }
    } else if ((c == '}' || c == ']') && --depth_ == 0) {
      std::string object = text_.substr(object_offset_, ++scan_offset_ - object_offset_);
      object_offset_ = scan_offset_;
      value_count_ = 0;
      DropConsumed();
      return object;
    }
  }
  DropConsumed();
  return std::nullopt;
}

void JsonObjectSplitter::DropConsumed() {
  if (object_offset_ == 0 || object_offset_ < buffered_bytes()) return;
  text_.substr(object_offset_).swap(text_);
  scan_offset_ -= object_offset_;
  object_offset_ = 0;
}

bool JsonObjectSplitter::exceeds_limits() const {
  return depth_ > kMaxJsonDepth || value_count_ > max_values_;
}

}  // namespace synod
