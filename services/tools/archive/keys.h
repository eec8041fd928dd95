// The X25519 key pairs that encrypt backups. A recipient is a public key, and an identity is a
// secret key. Their text forms include a checksum, so that a mistyped recipient cannot produce
// backups that no key decrypts. Error messages never repeat the text of a key.
//
// Both classes are immutable values.
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_KEYS_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_KEYS_H_

#include <array>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

namespace synod::archive {

using KeyBytes = std::array<unsigned char, 32>;

class Recipient {
 public:
  // Parses the result of ToString(), or returns InvalidArgument.
  static absl::StatusOr<Recipient> Parse(absl::string_view text);

  // Returns "synod-public-" and 72 hexadecimal digits.
  std::string ToString() const;

  // Returns the start of ToString(). It identifies the key, but is not enough to encrypt for it.
  std::string Abbreviation() const;

  // Encrypts the key of an object.
  std::string Wrap(const KeyBytes& object_key) const;

 private:
  friend class Identity;
  explicit Recipient(const KeyBytes& key) : key_(key) {}

  KeyBytes key_;
};

class Identity {
 public:
  static Identity Generate();

  // Parses a key file, which has one secret key per line, and comments that start with '#'. Returns
  // InvalidArgument if it has any other line or no key.
  static absl::StatusOr<std::vector<Identity>> ParseFile(absl::string_view text);

  // Returns the contents of a key file.
  std::string ToFile() const;

  const Recipient& recipient() const { return recipient_; }

  // Reverses Recipient::Wrap(). Returns nothing if `wrapped` is for another recipient.
  std::optional<KeyBytes> Unwrap(absl::string_view wrapped) const;

 private:
  explicit Identity(const KeyBytes& key);

  KeyBytes key_;
  Recipient recipient_;
};

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_KEYS_H_
