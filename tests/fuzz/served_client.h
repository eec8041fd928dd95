// Fuzzes the HTTP server on a node's client port. The input is sent over a single client
// connection.
#ifndef SYNOD_TESTS_FUZZ_SERVED_CLIENT_H_
#define SYNOD_TESTS_FUZZ_SERVED_CLIENT_H_

#include <string>

#include "absl/strings/string_view.h"

namespace synod::fuzz {

// Serves one client until its connection closes, and returns the bytes that the client received.
// The first byte of `input` selects the client's RemoteBehavior (see connection.h), and the client
// sends the remaining bytes. CHECK-fails if the connection stays open long after the client has
// disconnected, or if request memory is leaked.
std::string ServeConnection(absl::string_view input);

}  // namespace synod::fuzz

#endif  // SYNOD_TESTS_FUZZ_SERVED_CLIENT_H_
