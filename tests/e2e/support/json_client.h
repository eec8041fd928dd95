// A client of the JSON gateway for tests. It has the conventions of Client, and keeps its
// connection between unary calls.
//
// Not thread-safe.
#ifndef SYNOD_TESTS_E2E_SUPPORT_JSON_CLIENT_H_
#define SYNOD_TESTS_E2E_SUPPORT_JSON_CLIENT_H_

#include <memory>
#include <string>

#include "tests/e2e/support/client.h"

namespace synod::e2e {

class JsonClient {
 public:
  explicit JsonClient(Endpoint endpoint);

  // Posts `request` to `path`, such as "/v3/kv/put". A failed connection is UNAVAILABLE.
  grpc::Status Call(const std::string& path, const google::protobuf::Message& request,
                    absl::Duration timeout, google::protobuf::Message* response);
  // Like Call(), for a streaming method. Runs `on_response` each time `response` has been filled
  // in, and ends the call if it returns false.
  grpc::Status Stream(const std::string& path, const google::protobuf::Message& request,
                      absl::Duration timeout, google::protobuf::Message* response,
                      absl::FunctionRef<bool()> on_response);

 private:
  grpc::Status LogIn(absl::Duration timeout);
  grpc::Status Post(const std::string& path, const google::protobuf::Message& request,
                    absl::Duration timeout, google::protobuf::Message* response,
                    absl::FunctionRef<bool()> on_response);

  const Endpoint endpoint_;
  const std::unique_ptr<void, void (*)(void*)> curl_;
  std::string token_;
};

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_SUPPORT_JSON_CLIENT_H_
