// Moves an amount between two accounts once for each ID, however often it is run.
#include <chrono>
#include <cstdint>
#include <iostream>
#include <limits>
#include <string>
#include <thread>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "client.h"
#include "etcd/kv.grpc.pb.h"

namespace {

using etcdserverpb::KV;

constexpr int kMaxFailures = 6;

struct Transfer {
  std::string id;
  std::string source;
  std::string target;
  int64_t amount = 0;

  std::string Describe() const { return absl::StrCat(amount, " from ", source, " to ", target); }
};

// Reads the key of `entry` into it. A missing key has the mod_revision 0.
grpc::Status Read(KV::Stub& kv, mvccpb::KeyValue& entry) {
  etcdserverpb::RangeRequest request;
  request.set_key(entry.key());
  etcdserverpb::RangeResponse response;
  const grpc::Status status = kv.Range(NewContext().get(), request, &response);
  if (!response.kvs().empty()) entry = response.kvs(0);
  return status;
}

// Adds a put to `request`, on the condition that the key is unchanged since `entry` was read.
void AddWrite(const mvccpb::KeyValue& entry, const std::string& value,
              etcdserverpb::TxnRequest& request) {
  etcdserverpb::Compare* unchanged = request.add_compare();
  unchanged->set_key(entry.key());
  unchanged->set_target(etcdserverpb::Compare::MOD);
  unchanged->set_result(etcdserverpb::Compare::EQUAL);
  unchanged->set_mod_revision(entry.mod_revision());
  etcdserverpb::PutRequest* put = request.add_success()->mutable_request_put();
  put->set_key(entry.key());
  put->set_value(value);
}

std::string NewBalance(const mvccpb::KeyValue& account, int64_t change) {
  if (account.mod_revision() == 0) Fail(account.key() + " does not exist");
  int64_t balance = 0;
  if (!absl::SimpleAtoi(account.value(), &balance) || balance < 0 ||
      change > std::numeric_limits<int64_t>::max() - balance) {
    Fail(account.key() + " has an invalid balance or would overflow");
  }
  if (balance + change < 0) Fail(account.key() + " has insufficient funds");
  return std::to_string(balance + change);
}

// Leaves `done` false, without any effect, if another client changed a key in the meantime.
grpc::Status TryTransfer(KV::Stub& kv, const Transfer& transfer, bool& done) {
  mvccpb::KeyValue source, target, marker;
  source.set_key(transfer.source);
  target.set_key(transfer.target);
  marker.set_key("transfers/" + transfer.id);
  // The marker is read last. If it is missing, the balances do not include this transfer.
  for (mvccpb::KeyValue* entry : {&source, &target, &marker}) {
    if (const grpc::Status status = Read(kv, *entry); !status.ok()) return status;
  }
  if (marker.mod_revision() != 0) {
    if (marker.value() != transfer.Describe()) Fail("the ID was used for another transfer");
    done = true;
    return grpc::Status::OK;
  }

  etcdserverpb::TxnRequest request;
  AddWrite(marker, transfer.Describe(), request);
  AddWrite(source, NewBalance(source, -transfer.amount), request);
  AddWrite(target, NewBalance(target, transfer.amount), request);
  etcdserverpb::TxnResponse response;
  const grpc::Status status = kv.Txn(NewContext().get(), request, &response);
  done = status.ok() && response.succeeded();
  return status;
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 5) Fail("usage: transfer ID SOURCE TARGET AMOUNT");
  Transfer transfer{.id = argv[1], .source = argv[2], .target = argv[3]};
  if (!absl::SimpleAtoi(argv[4], &transfer.amount) || transfer.amount <= 0 || transfer.id.empty() ||
      transfer.source == transfer.target) {
    Fail("expected an ID, two different accounts and a positive amount");
  }

  const auto kv = KV::NewStub(Connect());
  int failures = 0;
  for (bool done = false; !done;) {
    const grpc::Status status = TryTransfer(*kv, transfer, done);
    if (status.ok()) continue;
    const bool retryable =
        status.error_code() == grpc::UNAVAILABLE || status.error_code() == grpc::DEADLINE_EXCEEDED;
    if (!retryable || ++failures == kMaxFailures)
      Fail("the outcome is unknown; repeat with the same ID: " + status.error_message());
    std::cerr << "starting over: " << status.error_message() << "\n";
    std::this_thread::sleep_for(std::chrono::milliseconds(100 << failures));
  }
  std::cout << "moved " << transfer.Describe() << "\n";
}
