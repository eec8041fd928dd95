// Moves an amount between two accounts exactly once, even if a response is lost.
#include <chrono>
#include <cstdint>
#include <iostream>
#include <limits>
#include <random>
#include <string>
#include <thread>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "client.h"
#include "etcd/kv.grpc.pb.h"

namespace {

using etcdserverpb::KV;

constexpr int kMaxAttempts = 6;

// Executes the transaction once. `revision` must come from a recent response.
etcdserverpb::TxnResponse Commit(KV::Stub& kv, const etcdserverpb::TxnRequest& request,
                                 int64_t revision) {
  // All attempts carry the same ID, so a retry receives the result of the first execution.
  std::random_device random;
  const std::string id = absl::StrCat(revision, "/", random(), "-", random(), "-", random());
  for (int attempt = 1;; ++attempt) {
    const auto context = NewContext();
    context->AddMetadata("synod-request-id", id);
    etcdserverpb::TxnResponse response;
    const grpc::Status status = kv.Txn(context.get(), request, &response);
    if (status.ok()) return response;
    const bool retryable =
        status.error_code() == grpc::UNAVAILABLE || status.error_code() == grpc::DEADLINE_EXCEEDED;
    if (!retryable || attempt == kMaxAttempts) {
      Fail("the transfer may or may not have been applied: " + status.error_message());
    }
    std::cerr << "retrying with the same request ID: " << status.error_message() << "\n";
    std::this_thread::sleep_for(std::chrono::milliseconds(100 << attempt));
  }
}

// Reads an account and extends `request` to add `change` to the balance, provided that the account
// is not modified in the meantime. Returns the revision of the read.
int64_t AddUpdate(KV::Stub& kv, const std::string& account, int64_t change,
                  etcdserverpb::TxnRequest& request) {
  etcdserverpb::RangeRequest range;
  range.set_key(account);
  etcdserverpb::RangeResponse read;
  Check(kv.Range(NewContext().get(), range, &read));
  if (read.kvs().empty()) Fail(account + " does not exist");
  int64_t balance = 0;
  if (!absl::SimpleAtoi(read.kvs(0).value(), &balance) || balance < 0 ||
      change > std::numeric_limits<int64_t>::max() - balance) {
    Fail(account + " has an invalid balance or would overflow");
  }
  if (balance + change < 0) Fail(account + " has insufficient funds");

  etcdserverpb::Compare* unchanged = request.add_compare();
  unchanged->set_key(account);
  unchanged->set_target(etcdserverpb::Compare::MOD);
  unchanged->set_result(etcdserverpb::Compare::EQUAL);
  unchanged->set_mod_revision(read.kvs(0).mod_revision());
  etcdserverpb::PutRequest* put = request.add_success()->mutable_request_put();
  put->set_key(account);
  put->set_value(std::to_string(balance + change));
  return read.header().revision();
}

// Returns false, without any effect, if another client changed an account in the meantime.
bool TryTransfer(KV::Stub& kv, const std::string& source, const std::string& target,
                 int64_t amount) {
  etcdserverpb::TxnRequest request;
  AddUpdate(kv, source, -amount, request);
  const int64_t revision = AddUpdate(kv, target, amount, request);
  return Commit(kv, request, revision).succeeded();
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 4) Fail("usage: transfer SOURCE TARGET AMOUNT");
  const std::string source = argv[1];
  const std::string target = argv[2];
  int64_t amount = 0;
  if (!absl::SimpleAtoi(argv[3], &amount) || amount <= 0 || source == target) {
    Fail("expected two different accounts and a positive amount");
  }

  const auto kv = KV::NewStub(Connect());
  while (!TryTransfer(*kv, source, target, amount)) {
    std::cerr << "an account has changed; starting over\n";
  }
  std::cout << "moved " << amount << " from " << source << " to " << target << "\n";
}
