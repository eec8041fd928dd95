// Transfers the objects of an archive. Error messages name the object.
//
// The functions are thread-safe and block.
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_OBJECT_IO_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_OBJECT_IO_H_

#include <cstddef>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "absl/types/span.h"
#include "services/tools/archive/envelope.h"
#include "services/tools/archive/keys.h"
#include "services/tools/archive/layout.h"
#include "services/tools/archive/object_store.h"

namespace synod::archive {

// Durably stores `contents` in an envelope, which is encrypted unless `recipients` is empty.
// Returns the errors of ObjectStore::Put().
absl::Status WriteObject(ObjectStore& store, const Object& object, absl::string_view contents,
                         absl::Span<const Recipient> recipients);

// Replaces the head of a series. Heads are not encrypted, because the agent must read them and has
// no secret key.
absl::Status WriteHead(ObjectStore& store, const HeadContents& head);

// Returns the contents of an object, and fills `info` unless it is null. Returns DataLoss if the
// object is missing or damaged, and FailedPrecondition if no identity decrypts it. Any other code
// is a failed request, which says nothing about the object.
absl::StatusOr<std::string> ReadObject(ObjectStore& store, const Object& object,
                                       absl::Span<const Identity> identities,
                                       EnvelopeInfo* info = nullptr);

// Like ReadObject(), but only verifies the checksums, which requires no key.
absl::StatusOr<EnvelopeInfo> CheckObject(ObjectStore& store, const Object& object);

// Returns whether an object exists, without reading it.
absl::StatusOr<bool> HasObject(ObjectStore& store, const std::string& name);

// Hides the latency of the store. Calls `transfer` for several objects concurrently, and passes the
// results to `consume` in order and on the calling thread. Holds the results for about 16 MiB of
// objects at a time. Stops at the first error of `consume`, and at the first error of `transfer`
// other than DataLoss.
using Transferred = absl::StatusOr<std::string>;
absl::Status TransferEach(
    absl::Span<const Object> objects, absl::FunctionRef<Transferred(const Object&)> transfer,
    absl::FunctionRef<absl::Status(const Object&, const Transferred&)> consume);

// Deletes the heads, then the manifests, and then the other objects, so that an interrupted
// deletion is not mistaken for damage.
absl::Status DeleteObjects(ObjectStore& store, absl::Span<const Object> objects);

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_OBJECT_IO_H_
