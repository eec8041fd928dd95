#include "services/tools/archive/envelope.h"

#include <sodium.h>
#include <xxhash.h>
#include <zstd.h>

#include <optional>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/base/sha256.h"
#include "common/base/status_macros.h"

namespace synod::archive {
namespace {

constexpr uint32_t kEnvelopeVersion = 1;
// Every chunk except the last has exactly this size before compression.
constexpr size_t kEnvelopeChunkBytes = 128 << 10;
constexpr size_t kCipherOverheadBytes = crypto_secretstream_xchacha20poly1305_ABYTES;
constexpr size_t kCipherNonceBytes = crypto_secretstream_xchacha20poly1305_HEADERBYTES;
constexpr size_t kMaxFrameBytes = 2 * kEnvelopeChunkBytes;
constexpr int kCompressionLevel = 1;  // One thread must keep up with all writes of a cluster.
constexpr size_t kFramePrefixBytes = 16;
constexpr uint32_t kLastFrameFlag = uint32_t{1} << 31;

using CipherState = crypto_secretstream_xchacha20poly1305_state;

unsigned char* SodiumBytes(std::string& bytes) {
  return reinterpret_cast<unsigned char*>(bytes.data());
}

unsigned char CipherTag(bool is_last) {
  return is_last ? crypto_secretstream_xchacha20poly1305_TAG_FINAL
                 : crypto_secretstream_xchacha20poly1305_TAG_MESSAGE;
}

// Every encrypted chunk authenticates this digest, and thereby the name and the recipients.
std::string HeaderDigest(absl::string_view header) {
  Sha256 hash;
  hash.Add(header);
  return hash.Finish();
}

// Chaining the checksums detects frames that are missing or out of order.
uint64_t FrameChecksum(uint64_t previous, uint32_t length_and_flag, absl::string_view payload) {
  return XXH3_64bits_withSeed(payload.data(), payload.size(), previous + length_and_flag);
}

void AppendFrame(std::string& out, absl::string_view payload, bool is_last, uint64_t& checksum) {
  const uint32_t length_and_flag =
      static_cast<uint32_t>(payload.size()) | (is_last ? kLastFrameFlag : 0);
  checksum = FrameChecksum(checksum, length_and_flag, payload);
  AppendFixed(out, length_and_flag);
  AppendFixed(out, ~length_and_flag);  // Distinguishes a damaged length from truncation.
  AppendFixed(out, checksum);
  absl::StrAppend(&out, payload);
}

ReadAtFunction ReadFromMemory(absl::string_view data) {
  return [data](uint64_t offset, size_t bytes) {
    return std::string(absl::ClippedSubstr(data, offset, bytes));
  };
}

// Reads an envelope in order. Call ReadHeader(), and then either ReadFrame(), or Unlock() and
// ReadChunk().
class EnvelopeParser {
 public:
  // Everything that is needed to resume reading at a frame.
  struct Position {
    uint64_t offset = 0;
    uint64_t checksum = 0;
    CipherState cipher{};
    bool is_end = false;
  };

  explicit EnvelopeParser(ReadAtFunction read) : read_(std::move(read)) {}

  const EnvelopeInfo& info() const { return info_; }
  const Position& position() const { return position_; }
  void Seek(const Position& position) { position_ = position; }

  absl::Status ReadHeader(absl::string_view expected_name) {
    ASSIGN_OR_RETURN(const std::string magic, ReadExactly(kEnvelopeMagic.size()));
    if (magic != kEnvelopeMagic) return Damaged("not a Synod backup object");
    ASSIGN_OR_RETURN(const std::string header, ReadFrame());
    ByteReader reader(header);
    if (const auto version = reader.ReadFixed<uint32_t>(); version != kEnvelopeVersion) {
      return absl::UnimplementedError(
          absl::StrCat("unknown format version ", version, "; use a later release of synodctl"));
    }
    const absl::string_view name = reader.ReadBytes();
    nonce_ = std::string(reader.ReadBytes());
    while (reader.ok() && !reader.done() && wrapped_keys_.size() < kMaxRecipients) {
      info_.recipients.push_back(absl::CHexEscape(reader.ReadBytes()));
      wrapped_keys_.emplace_back(reader.ReadBytes());
    }
    if (!reader.done() || position_.is_end ||
        nonce_.size() != (is_encrypted() ? kCipherNonceBytes : 0)) {
      return Damaged("invalid header");
    }
    if (name != expected_name) {
      return absl::DataLossError(
          absl::StrCat("renamed: it was written as \"", absl::CHexEscape(name), "\""));
    }
    header_digest_ = HeaderDigest(header);
    return absl::OkStatus();
  }

  absl::Status Unlock(absl::Span<const Identity> identities) {
    if (!is_encrypted()) return absl::OkStatus();
    for (const Identity& identity : identities) {
      for (const std::string& wrapped : wrapped_keys_) {
        const std::optional<KeyBytes> key = identity.Unwrap(wrapped);
        if (!key) continue;
        crypto_secretstream_xchacha20poly1305_init_pull(&position_.cipher, SodiumBytes(nonce_),
                                                        key->data());
        return absl::OkStatus();
      }
    }
    const std::string message =
        absl::StrCat("encrypted for ", absl::StrJoin(info_.recipients, "... and "),
                     "...; pass the matching key file with --identity");
    return identities.empty() ? absl::UnauthenticatedError(message)
                              : absl::PermissionDeniedError("wrong key: " + message);
  }

  absl::StatusOr<std::string> ReadFrame() {
    ASSIGN_OR_RETURN(const std::string prefix, ReadExactly(kFramePrefixBytes));
    ByteReader reader(prefix);
    const auto length_and_flag = reader.ReadFixed<uint32_t>();
    const size_t length = length_and_flag & ~kLastFrameFlag;
    if (reader.ReadFixed<uint32_t>() != ~length_and_flag || length > kMaxFrameBytes) {
      return Damaged("invalid frame length");
    }
    ASSIGN_OR_RETURN(std::string payload, ReadExactly(length));
    position_.checksum = FrameChecksum(position_.checksum, length_and_flag, payload);
    if (reader.ReadFixed<uint64_t>() != position_.checksum) return Damaged("checksum mismatch");
    position_.is_end = (length_and_flag & kLastFrameFlag) != 0;
    if (position_.is_end) {
      ASSIGN_OR_RETURN(const std::string extra, read_(position_.offset, 1));
      if (!extra.empty()) return Damaged("data after the end");
    }
    return payload;
  }

  // The result is valid until the next call.
  absl::StatusOr<absl::string_view> ReadChunk() {
    ASSIGN_OR_RETURN(std::string payload, ReadFrame());
    if (is_encrypted() && !Decrypt(payload)) return Damaged("authentication failed");
    chunk_.resize(kEnvelopeChunkBytes);
    const size_t size = ZSTD_decompressDCtx(zstd_.get(), chunk_.data(), chunk_.size(),
                                            payload.data(), payload.size());
    if (ZSTD_isError(size) != 0 || (size != chunk_.size() && !position_.is_end)) {
      return Damaged("invalid compressed data");
    }
    return absl::string_view(chunk_.data(), size);
  }

 private:
  bool is_encrypted() const { return !wrapped_keys_.empty(); }

  absl::Status Damaged(absl::string_view reason) const {
    return absl::DataLossError(absl::StrCat("damaged near byte ", position_.offset, ": ", reason));
  }

  absl::StatusOr<std::string> ReadExactly(size_t bytes) {
    ASSIGN_OR_RETURN(std::string data, read_(position_.offset, bytes));
    position_.offset += data.size();
    if (data.size() == bytes) return data;
    return absl::DataLossError(absl::StrCat("truncated after ", position_.offset, " bytes"));
  }

  bool Decrypt(std::string& payload) {
    if (payload.size() < kCipherOverheadBytes) return false;
    std::string plaintext(payload.size() - kCipherOverheadBytes, '\0');
    unsigned char tag = 0;
    const int result = crypto_secretstream_xchacha20poly1305_pull(
        &position_.cipher, SodiumBytes(plaintext), nullptr, &tag, SodiumBytes(payload),
        payload.size(), SodiumBytes(header_digest_), header_digest_.size());
    payload = std::move(plaintext);
    return result == 0 && tag == CipherTag(position_.is_end);
  }

  const ReadAtFunction read_;
  const std::unique_ptr<ZSTD_DCtx, decltype(&ZSTD_freeDCtx)> zstd_{ZSTD_createDCtx(),
                                                                   ZSTD_freeDCtx};
  Position position_;
  EnvelopeInfo info_;
  std::vector<std::string> wrapped_keys_;
  std::string nonce_;
  std::string header_digest_;
  std::string chunk_;
};

// Provides random access to the contents by recording the position of each chunk.
class EnvelopeIndex {
 public:
  explicit EnvelopeIndex(ReadAtFunction read) : parser_(std::move(read)) {}

  uint64_t bytes() const { return bytes_; }

  absl::Status Build(absl::string_view name, absl::Span<const Identity> identities) {
    RETURN_IF_ERROR(parser_.ReadHeader(name));
    RETURN_IF_ERROR(parser_.Unlock(identities));
    while (!parser_.position().is_end) {
      positions_.push_back(parser_.position());
      ASSIGN_OR_RETURN(const absl::string_view chunk, parser_.ReadChunk());
      bytes_ += chunk.size();
    }
    return absl::OkStatus();
  }

  absl::StatusOr<std::string> ReadAt(uint64_t offset, size_t bytes) {
    std::string data;
    size_t start = offset % kEnvelopeChunkBytes;
    for (size_t i = offset / kEnvelopeChunkBytes; i < positions_.size() && data.size() < bytes;
         ++i) {
      if (chunk_index_ != i) {
        chunk_index_.reset();
        parser_.Seek(positions_[i]);
        ASSIGN_OR_RETURN(chunk_, parser_.ReadChunk());
        chunk_index_ = i;
      }
      absl::StrAppend(&data, absl::ClippedSubstr(chunk_, start, bytes - data.size()));
      start = 0;
    }
    return data;
  }

 private:
  EnvelopeParser parser_;
  std::vector<EnvelopeParser::Position> positions_;
  uint64_t bytes_ = 0;
  std::optional<size_t> chunk_index_;  // Set if `chunk_` is valid.
  absl::string_view chunk_;
};

}  // namespace

struct EnvelopeWriter::State {
  Sink sink;
  std::unique_ptr<ZSTD_CCtx, decltype(&ZSTD_freeCCtx)> zstd{ZSTD_createCCtx(), ZSTD_freeCCtx};
  std::optional<CipherState> cipher;
  std::string header_digest;
  uint64_t checksum = 0;
  std::string chunk;   // Contents that have not been encoded.
  std::string output;  // Encoded bytes that have not been passed to the sink.
};

EnvelopeWriter::EnvelopeWriter(absl::string_view name, absl::Span<const Recipient> recipients,
                               Sink sink)
    : state_(std::make_unique<State>()) {
  SYNOD_CHECK(recipients.size() <= kMaxRecipients);
  KeyBytes key{};
  std::string nonce;
  if (!recipients.empty()) {
    crypto_secretstream_xchacha20poly1305_keygen(key.data());
    nonce.resize(kCipherNonceBytes);
    crypto_secretstream_xchacha20poly1305_init_push(&state_->cipher.emplace(), SodiumBytes(nonce),
                                                    key.data());
  }
  std::string header;
  AppendFixed(header, kEnvelopeVersion);
  AppendBytes(header, name);
  AppendBytes(header, nonce);
  for (const Recipient& recipient : recipients) {
    AppendBytes(header, recipient.Abbreviation());
    AppendBytes(header, recipient.Wrap(key));
  }
  sodium_memzero(key.data(), key.size());
  state_->sink = std::move(sink);
  state_->header_digest = HeaderDigest(header);
  state_->output = std::string(kEnvelopeMagic);
  AppendFrame(state_->output, header, /*is_last=*/false, state_->checksum);
}

EnvelopeWriter::~EnvelopeWriter() = default;

absl::Status EnvelopeWriter::Write(absl::string_view contents) {
  while (!contents.empty()) {
    if (state_->chunk.size() == kEnvelopeChunkBytes) RETURN_IF_ERROR(WriteChunk(/*is_last=*/false));
    const absl::string_view part = contents.substr(0, kEnvelopeChunkBytes - state_->chunk.size());
    absl::StrAppend(&state_->chunk, part);
    contents.remove_prefix(part.size());
  }
  return absl::OkStatus();
}

absl::Status EnvelopeWriter::Finish() {
  return WriteChunk(/*is_last=*/true);
}

absl::Status EnvelopeWriter::WriteChunk(bool is_last) {
  State& state = *state_;
  std::string payload(ZSTD_compressBound(state.chunk.size()), '\0');
  const size_t size = ZSTD_compressCCtx(state.zstd.get(), payload.data(), payload.size(),
                                        state.chunk.data(), state.chunk.size(), kCompressionLevel);
  SYNOD_CHECK(ZSTD_isError(size) == 0) << ZSTD_getErrorName(size);
  payload.resize(size);
  state.chunk.clear();
  if (state.cipher) {
    std::string ciphertext(payload.size() + kCipherOverheadBytes, '\0');
    crypto_secretstream_xchacha20poly1305_push(
        &*state.cipher, SodiumBytes(ciphertext), nullptr, SodiumBytes(payload), payload.size(),
        SodiumBytes(state.header_digest), state.header_digest.size(), CipherTag(is_last));
    payload = std::move(ciphertext);
  }
  AppendFrame(state.output, payload, is_last, state.checksum);
  return state.sink(std::exchange(state.output, {}));
}

std::string Seal(absl::string_view name, absl::string_view contents,
                 absl::Span<const Recipient> recipients) {
  std::string envelope;
  envelope.reserve(contents.size() + contents.size() / 100);
  EnvelopeWriter writer(name, recipients, [&envelope](absl::string_view bytes) {
    absl::StrAppend(&envelope, bytes);
    return absl::OkStatus();
  });
  SYNOD_CHECK(writer.Write(contents).ok() && writer.Finish().ok());
  return envelope;
}

absl::StatusOr<std::string> Unseal(absl::string_view name, absl::string_view envelope,
                                   absl::Span<const Identity> identities, size_t max_bytes,
                                   EnvelopeInfo* info) {
  EnvelopeParser parser(ReadFromMemory(envelope));
  RETURN_IF_ERROR(parser.ReadHeader(name));
  RETURN_IF_ERROR(parser.Unlock(identities));
  if (info != nullptr) *info = parser.info();
  std::string contents;
  while (!parser.position().is_end) {
    ASSIGN_OR_RETURN(const absl::string_view chunk, parser.ReadChunk());
    if (contents.size() + chunk.size() > max_bytes) {
      return absl::DataLossError(
          absl::StrCat("damaged: the contents exceed ", max_bytes, " bytes"));
    }
    absl::StrAppend(&contents, chunk);
  }
  return contents;
}

absl::StatusOr<EnvelopeInfo> VerifyEnvelope(absl::string_view name, absl::string_view envelope) {
  return VerifyEnvelope(name, ReadFromMemory(envelope));
}

absl::StatusOr<EnvelopeInfo> VerifyEnvelope(absl::string_view name,
                                            const ReadAtFunction& envelope) {
  EnvelopeParser parser(envelope);
  RETURN_IF_ERROR(parser.ReadHeader(name));
  while (!parser.position().is_end) RETURN_IF_ERROR(parser.ReadFrame().status());
  return parser.info();
}

absl::StatusOr<EnvelopeContents> OpenEnvelope(absl::string_view name, ReadAtFunction envelope,
                                              absl::Span<const Identity> identities) {
  const auto index = std::make_shared<EnvelopeIndex>(std::move(envelope));
  RETURN_IF_ERROR(index->Build(name, identities));
  return EnvelopeContents{std::bind_front(&EnvelopeIndex::ReadAt, index), index->bytes()};
}

}  // namespace synod::archive
