// Fuzzes gRPC message framing. The result must not depend on how the stream is split into chunks.
#include <zlib.h>

#include <array>

#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"
#include "common/base/check.h"
#include "common/grpc/message_reader.h"
#include "tests/fuzz/target.h"

namespace synod::fuzz {
namespace grpc_messages {

constexpr std::array kEncodings = {"identity", "gzip", "deflate"};
constexpr size_t kMaxMessageBytes = 32 << 10;

struct Outcome {
  std::vector<std::string> messages;
  absl::Status status;

  friend bool operator==(const Outcome&, const Outcome&) = default;
};

Outcome ReadInChunks(absl::string_view encoding, absl::string_view bytes, size_t chunk_size) {
  GrpcMessageReader reader(kMaxMessageBytes);
  SYNOD_CHECK(reader.SetEncoding(encoding));
  Outcome outcome;
  while (!bytes.empty() && outcome.status.ok()) {
    outcome.status = reader.Read(bytes.substr(0, chunk_size), [&](absl::string_view message) {
      SYNOD_CHECK(message.size() <= kMaxMessageBytes);
      outcome.messages.emplace_back(message);
    });
    bytes.remove_prefix(std::min(chunk_size, bytes.size()));
  }
  return outcome;
}

// The first byte selects the encoding and the chunk size.
void Run(absl::string_view input) {
  if (input.empty()) return;
  const auto choice = static_cast<unsigned char>(input.front());
  const absl::string_view encoding = kEncodings[choice % kEncodings.size()];
  const absl::string_view bytes = input.substr(1);
  const Outcome unsplit_outcome = ReadInChunks(encoding, bytes, bytes.size() + 1);
  SYNOD_CHECK(ReadInChunks(encoding, bytes, 1 + choice / kEncodings.size()) == unsplit_outcome);
}

std::string Frame(char compressed_flag, const std::string& message) {
  return absl::StrCat(std::string(1, compressed_flag), std::string(3, '\0'),
                      std::string(1, static_cast<char>(message.size())), message);
}

std::vector<std::string> Seeds() {
  const std::string text(300, 'x');
  std::string compressed(100, '\0');
  uLongf size = compressed.size();
  SYNOD_CHECK(compress(reinterpret_cast<Bytef*>(compressed.data()), &size,
                       reinterpret_cast<const Bytef*>(text.data()), text.size()) == Z_OK);
  compressed.resize(size);
  return {
      absl::StrCat(std::string(1, '\0'), Frame(0, "one"), Frame(0, ""), Frame(0, "three")),
      absl::StrCat("\x11", Frame(1, compressed), Frame(0, "plain")),
  };
}

}  // namespace grpc_messages

const Target kGrpcMessages{"grpc_messages", grpc_messages::Run, grpc_messages::Seeds};

}  // namespace synod::fuzz
