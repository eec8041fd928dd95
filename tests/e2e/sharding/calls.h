// Short forms of the calls that the tests of a sharded cluster's etcd API share. The functions that
// return a response or a value fail the test if the call fails.
#ifndef SYNOD_TESTS_E2E_SHARDING_CALLS_H_
#define SYNOD_TESTS_E2E_SHARDING_CALLS_H_

#include <string>
#include <vector>

#include "gmock/gmock.h"
#include "tests/e2e/support/sharded_cluster.h"

namespace synod::e2e::calls {

// Matches the result of CodeAndMessage().
inline auto FailsWith(grpc::StatusCode code, const std::string& text) {
  return ::testing::AllOf(::testing::StartsWith(std::to_string(code) + " "),
                          ::testing::HasSubstr(text));
}

inline etcdserverpb::PutRequest PutOf(const std::string& key, const std::string& value = "",
                                      int64_t lease = 0) {
  etcdserverpb::PutRequest request;
  request.set_key(key);
  request.set_value(value);
  request.set_lease(lease);
  return request;
}

inline etcdserverpb::RangeRequest RangeOf(const std::string& key, const std::string& end = "",
                                          int64_t revision = 0) {
  etcdserverpb::RangeRequest request;
  request.set_key(key);
  request.set_range_end(end);
  request.set_revision(revision);
  return request;
}

template <class Stub, class Request, class Response>
using UnaryMethod = grpc::Status (Stub::*)(grpc::ClientContext*, const Request&, Response*);

// Returns CodeAndMessage() of the call.
template <class Stub, class Request, class Response>
std::string Try(Client& client, UnaryMethod<Stub, Request, Response> method, const Request& request,
                const CallOptions& options = {kTimeout}, Response* response = nullptr) {
  Stub stub(client.channel());
  Response ignored;
  return CodeAndMessage(client.RunWithContext(options, [&](grpc::ClientContext& context) {
    return (stub.*method)(&context, request, response != nullptr ? response : &ignored);
  }));
}

template <class Stub, class Request, class Response>
Response Do(Client& client, UnaryMethod<Stub, Request, Response> method, const Request& request,
            const CallOptions& options = {kTimeout}) {
  Response response;
  EXPECT_EQ(Try(client, method, request, options, &response), "0 ")
      << request.ShortDebugString().substr(0, 200);
  return response;
}

// Returns a token of `user`, whose password must be "secret".
inline std::string LogIn(Endpoint endpoint, const std::string& user) {
  endpoint.credentials.user.clear();
  Client client(endpoint);
  etcdserverpb::AuthenticateRequest request;
  request.set_name(user);
  request.set_password("secret");
  return Do(client, &etcdserverpb::Auth::Stub::Authenticate, request).token();
}

// Like Try(), but does not log in again if the token is rejected.
template <class Stub, class Request, class Response>
std::string TryWithToken(const Endpoint& endpoint, const std::string& token,
                         UnaryMethod<Stub, Request, Response> method, const Request& request) {
  Stub stub(OpenChannel(endpoint));
  grpc::ClientContext context;
  context.set_deadline(absl::ToChronoTime(absl::Now() + kTimeout));
  context.AddMetadata("token", token);
  Response response;
  return CodeAndMessage((stub.*method)(&context, request, &response));
}

inline constexpr auto kPut = &etcdserverpb::KV::Stub::Put;
inline constexpr auto kRange = &etcdserverpb::KV::Stub::Range;
inline constexpr auto kTxn = &etcdserverpb::KV::Stub::Txn;
inline constexpr auto kTimeToLive = &etcdserverpb::Lease::Stub::LeaseTimeToLive;

inline int64_t CountKeys(Client& client, const std::string& prefix) {
  return Do(client, kRange, RangeOf(prefix, etcd::PrefixEnd(prefix))).count();
}

// Returns the revision in the header of a put or a get.
inline int64_t RevisionOfPut(Client& client, const std::string& key,
                             const std::string& value = "") {
  return Do(client, kPut, PutOf(key, value)).header().revision();
}
inline int64_t RevisionOfGet(Client& client, const std::string& key, int64_t revision = 0) {
  return Do(client, kRange, RangeOf(key, "", revision)).header().revision();
}

// Runs synodctl, which must succeed, and returns its output.
inline std::string RunShardedCtl(const ShardedCluster& cluster,
                                 std::vector<std::string> arguments) {
  const testing::ProcessResult result = cluster.Ctl(std::move(arguments));
  EXPECT_EQ(result.exit_code, 0) << result.error;
  return result.output;
}

inline etcdserverpb::LeaseTimeToLiveRequest KeysOf(int64_t lease) {
  etcdserverpb::LeaseTimeToLiveRequest request;
  request.set_id(lease);
  request.set_keys(true);
  return request;
}

// Returns the headers and the body of a response of the JSON gateway.
inline std::string PostJson(const std::string& url, const std::string& body) {
  return testing::RunToCompletion({.argv = {"curl", "-si", "--noproxy", "*", url, "-d", body}},
                                  kTimeout)
      .output;
}

}  // namespace synod::e2e::calls

#endif  // SYNOD_TESTS_E2E_SHARDING_CALLS_H_
