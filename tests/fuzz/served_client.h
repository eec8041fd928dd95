// Feeds the bytes of a single client connection to a node's client port.
#ifndef SYNOD_TESTS_FUZZ_SERVED_CLIENT_H_
#define SYNOD_TESTS_FUZZ_SERVED_CLIENT_H_

#include <string>

#include "absl/strings/string_view.h"

namespace synod::fuzz {

// Serves a client until its connection closes, and returns the bytes that the client received.
// CHECK-fails unless the connection closes soon after the client disconnects and all request memory
// is released. The first byte of `input` selects the RemoteBehavior (connection.h).
std::string ServeConnection(absl::string_view input);

}  // namespace synod::fuzz

#endif  // SYNOD_TESTS_FUZZ_SERVED_CLIENT_H_
