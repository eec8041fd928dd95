// Converts fuzzer input into well-formed requests of any type in the etcd API. Field values are
// drawn from small sets, so that the requests in a sequence refer to the same keys, leases, users
// and revisions.
//
// Not thread-safe.
#ifndef SYNOD_TESTS_FUZZ_REQUEST_GENERATOR_H_
#define SYNOD_TESTS_FUZZ_REQUEST_GENERATOR_H_

#include <google/protobuf/message.h>

#include <memory>

#include "common/base/bytes.h"

namespace synod::fuzz {

// Returns a message of `type`. Each field consumes one byte of `input`; fields are left unset once
// the input is exhausted.
std::unique_ptr<google::protobuf::Message> GenerateRequest(const google::protobuf::Descriptor& type,
                                                           ByteReader& input);

// Returns an empty message of `type`.
std::unique_ptr<google::protobuf::Message> NewMessage(const google::protobuf::Descriptor& type);

}  // namespace synod::fuzz

#endif  // SYNOD_TESTS_FUZZ_REQUEST_GENERATOR_H_
