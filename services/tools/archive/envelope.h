// The envelope compresses, checksums and optionally encrypts an archived object, a snapshot or the
// plan of an undo. docs/internals/storage.md describes the format. An envelope records the name of
// its object, so a renamed object is detected. Encryption does not identify the writer: anyone who
// knows a recipient can write an envelope for it. Unencrypted envelopes can be read with or without
// identities.
//
// Error messages do not include the object's name, so the caller should add it. Reads fail with:
//   DataLoss          The envelope is truncated, damaged or renamed. The message says which.
//   Unauthenticated   It is encrypted, and no identity was given.
//   PermissionDenied  It is encrypted for other recipients.
//   Unimplemented     It has the format of a later release.
//
// The functions are thread-safe, and the classes are not.
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_ENVELOPE_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_ENVELOPE_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/types/span.h"
#include "services/tools/archive/keys.h"

namespace synod::archive {

inline constexpr absl::string_view kEnvelopeMagic = "SYNODENV";  // The first bytes of an envelope.
inline constexpr size_t kMaxRecipients = 64;

// Returns the envelope of `contents`, which is encrypted unless `recipients` is empty. It is at
// most 1% and 10 KiB larger than the contents. Preconditions: `name` has at most 1,024 bytes, and
// there are at most kMaxRecipients.
std::string Seal(absl::string_view name, absl::string_view contents,
                 absl::Span<const Recipient> recipients);

struct EnvelopeInfo {
  std::vector<std::string> recipients;  // See Recipient::Abbreviation(). Empty if not encrypted.
};

// Reverses Seal(). Returns DataLoss as soon as the contents exceed `max_bytes`. Fills `info` unless
// it is null.
absl::StatusOr<std::string> Unseal(absl::string_view name, absl::string_view envelope,
                                   absl::Span<const Identity> identities, size_t max_bytes,
                                   EnvelopeInfo* info = nullptr);

// Reads the requested number of bytes at `offset`. Returns fewer only at the end of the data.
using ReadAtFunction = std::function<absl::StatusOr<std::string>(uint64_t offset, size_t bytes)>;

// Verifies the name, the length and the checksums of an envelope, which requires no key.
absl::StatusOr<EnvelopeInfo> VerifyEnvelope(absl::string_view name, absl::string_view envelope);
absl::StatusOr<EnvelopeInfo> VerifyEnvelope(absl::string_view name, const ReadAtFunction& envelope);

// Like Seal(), but for contents of any size. Uses about 2 MB of memory.
class EnvelopeWriter {
 public:
  using Sink = std::function<absl::Status(absl::string_view)>;

  // The constructor does not call `sink`.
  EnvelopeWriter(absl::string_view name, absl::Span<const Recipient> recipients, Sink sink);
  ~EnvelopeWriter();

  // Both methods return the errors of the sink. The writer must not be used after an error or after
  // Finish().
  absl::Status Write(absl::string_view contents);
  absl::Status Finish();

 private:
  struct State;
  absl::Status WriteChunk(bool is_last);

  const std::unique_ptr<State> state_;
};

struct EnvelopeContents {
  ReadAtFunction read;  // Not thread-safe.
  uint64_t bytes = 0;
};

// Like Unseal(), but for contents of any size. Verifies the whole envelope, and then decodes the
// contents on demand. Uses about 1 MB of memory per GB of contents.
absl::StatusOr<EnvelopeContents> OpenEnvelope(absl::string_view name, ReadAtFunction envelope,
                                              absl::Span<const Identity> identities);

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_ENVELOPE_H_
