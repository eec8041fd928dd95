// Fixture for lock and election tests. It runs a TestNode behind a real server and grants leases 1,
// 2 and 3. A candidate is a client that competes for a lock or campaigns in an election. The
// current lock holder or election winner also counts as a candidate.
#ifndef SYNOD_TESTS_UNIT_API_SUPPORT_CANDIDATES_FIXTURE_H_
#define SYNOD_TESTS_UNIT_API_SUPPORT_CANDIDATES_FIXTURE_H_

#include <gtest/gtest.h>

#include <chrono>
#include <future>
#include <memory>
#include <string>
#include <utility>

#include "tests/support/await.h"
#include "tests/unit/api/support/served_kv.h"

namespace synod::api {

// Runs a blocking call on a separate thread.
template <class Response>
class AsyncCall {
 public:
  // `call` has the signature grpc::Status(grpc::ClientContext*, Response*).
  template <class Call>
  explicit AsyncCall(Call call)
      : status_(std::async(std::launch::async,
                           [this, call] { return Text(call(&context_, &response_)); })) {}

  bool is_done() const {
    return status_.wait_for(std::chrono::seconds(0)) == std::future_status::ready;
  }
  // Waits for the call to finish. Returns "OK", or the status as "CODE message".
  std::string Wait() { return status_.get(); }
  const Response& response() const { return response_; }
  void Cancel() { context_.TryCancel(); }

 private:
  Context context_{absl::Hours(1)};  // Must not expire when a test advances the clock.
  Response response_;
  std::future<std::string> status_;
};

class CandidatesTest : public ::testing::Test {
 protected:
  CandidatesTest() {
    for (const int64_t id : {1, 2, 3}) harness.node.Apply(kv::LeaseGrantRequest{id, 60});
  }

  void Revoke(int64_t lease) { harness.node.Apply(kv::LeaseRevokeRequest{lease}); }
  void Delete(const std::string& key) { harness.node.Apply(kv::DeleteRangeRequest{.key = key}); }

  bool HasKey(const std::string& key) const {
    return harness.node.View()->Range({.key = key}).value().count > 0;
  }
  // Waits until `key` exists or, if `exists` is false, until it has been deleted. Returns false on
  // timeout. Once a candidate's key exists, the candidate has joined the queue of waiters.
  bool AwaitKey(const std::string& key, bool exists = true) const {
    return testing::Await(absl::Seconds(20), [&] { return HasKey(key) == exists; });
  }

  NodeWithServer harness;
};

}  // namespace synod::api

#endif  // SYNOD_TESTS_UNIT_API_SUPPORT_CANDIDATES_FIXTURE_H_
