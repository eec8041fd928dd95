#include "services/tools/archive/keys.h"

#include <sodium.h>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "common/base/check.h"
#include "common/base/sha256.h"

namespace synod::archive {
namespace {

constexpr absl::string_view kPublicKeyPrefix = "synod-public-";
constexpr absl::string_view kSecretKeyPrefix = "synod-secret-";
constexpr size_t kKeyChecksumBytes = 4;
constexpr size_t kAbbreviationDigits = 8;
constexpr size_t kWrappedKeyBytes = sizeof(KeyBytes) + crypto_box_SEALBYTES;

// Called wherever a key is created, which precedes every other use of libsodium.
void InitializeSodium() {
  SYNOD_CHECK(sodium_init() >= 0);
}

std::string FormatKeyText(absl::string_view prefix, const KeyBytes& key) {
  const std::string bytes(key.begin(), key.end());
  Sha256 hash;
  hash.Add(prefix);
  hash.Add(bytes);
  return absl::StrCat(prefix,
                      absl::BytesToHexString(bytes + hash.Finish().substr(0, kKeyChecksumBytes)));
}

std::optional<KeyBytes> ParseKeyText(absl::string_view prefix, absl::string_view text) {
  InitializeSodium();
  KeyBytes key{};
  const size_t digits = 2 * key.size();
  if (text.size() < prefix.size() + digits ||
      sodium_hex2bin(key.data(), key.size(), text.data() + prefix.size(), digits, nullptr, nullptr,
                     nullptr) != 0 ||
      FormatKeyText(prefix, key) != text) {
    return std::nullopt;
  }
  return key;
}

KeyBytes DerivePublicKey(const KeyBytes& secret_key) {
  KeyBytes public_key;
  SYNOD_CHECK(crypto_scalarmult_base(public_key.data(), secret_key.data()) == 0);
  return public_key;
}

// The product of such a point and any scalar is zero, so libsodium rejects it.
bool HasSmallOrder(const KeyBytes& point) {
  const KeyBytes scalar{};
  KeyBytes product;
  return crypto_scalarmult(product.data(), scalar.data(), point.data()) != 0;
}

}  // namespace

absl::StatusOr<Recipient> Recipient::Parse(absl::string_view text) {
  if (absl::StrContains(text, kSecretKeyPrefix)) {
    return absl::InvalidArgumentError(absl::StrCat(
        "this is a secret key; pass the public key, which starts with ", kPublicKeyPrefix));
  }
  const std::optional<KeyBytes> key = ParseKeyText(kPublicKeyPrefix, text);
  if (key && !HasSmallOrder(*key)) return Recipient(*key);
  return absl::InvalidArgumentError(
      "invalid public key; pass the whole key that `synodctl backup keygen` printed");
}

std::string Recipient::ToString() const {
  return FormatKeyText(kPublicKeyPrefix, key_);
}

std::string Recipient::Abbreviation() const {
  return ToString().substr(0, kPublicKeyPrefix.size() + kAbbreviationDigits);
}

std::string Recipient::Wrap(const KeyBytes& object_key) const {
  std::array<unsigned char, kWrappedKeyBytes> box;
  SYNOD_CHECK(crypto_box_seal(box.data(), object_key.data(), object_key.size(), key_.data()) == 0);
  return {box.begin(), box.end()};
}

Identity::Identity(const KeyBytes& key) : key_(key), recipient_(DerivePublicKey(key)) {}

Identity Identity::Generate() {
  InitializeSodium();
  KeyBytes key;
  randombytes_buf(key.data(), key.size());
  return Identity(key);
}

absl::StatusOr<std::vector<Identity>> Identity::ParseFile(absl::string_view text) {
  std::vector<Identity> identities;
  int line_number = 0;
  for (absl::string_view line : absl::StrSplit(text, '\n')) {
    ++line_number;
    line = absl::StripAsciiWhitespace(line);
    if (line.empty() || line.front() == '#') continue;
    const std::optional<KeyBytes> key = ParseKeyText(kSecretKeyPrefix, line);
    if (!key) {
      return absl::InvalidArgumentError(
          absl::StrCat("line ", line_number, " is not a secret key from `synodctl backup keygen`"));
    }
    identities.push_back(Identity(*key));
  }
  if (identities.empty()) return absl::InvalidArgumentError("the file contains no secret key");
  return identities;
}

std::string Identity::ToFile() const {
  return absl::StrCat("# Public key: ", recipient_.ToString(), "\n",
                      FormatKeyText(kSecretKeyPrefix, key_), "\n");
}

std::optional<KeyBytes> Identity::Unwrap(absl::string_view wrapped) const {
  KeyBytes object_key;
  if (wrapped.size() != kWrappedKeyBytes ||
      crypto_box_seal_open(object_key.data(),
                           reinterpret_cast<const unsigned char*>(wrapped.data()), wrapped.size(),
                           recipient_.key_.data(), key_.data()) != 0) {
    return std::nullopt;
  }
  return object_key;
}

}  // namespace synod::archive
