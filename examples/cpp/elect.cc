// Waits to be elected, runs one job per second as the leader, and then resigns.
#include <chrono>
#include <cstdint>
#include <iostream>
#include <stop_token>
#include <string>
#include <thread>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "client.h"
#include "etcd/election.grpc.pb.h"
#include "etcd/kv.grpc.pb.h"
#include "etcd/lease.grpc.pb.h"

namespace {

constexpr int kTtlSeconds = 5;

// Renews the lease every second until a stop is requested.
void KeepAlive(std::stop_token stop, etcdserverpb::Lease::Stub* leases, int64_t lease_id) {
  etcdserverpb::LeaseKeepAliveRequest request;
  request.set_id(lease_id);
  while (!stop.stop_requested()) {
    const auto context = NewContext(std::chrono::seconds(2));
    const auto stream = leases->LeaseKeepAlive(context.get());
    etcdserverpb::LeaseKeepAliveResponse response;
    if (stream->Write(request) && stream->Read(&response)) stream->WritesDone();
    if (const grpc::Status status = stream->Finish(); !status.ok()) {
      std::cerr << "cannot renew the lease: " << status.error_message() << "\n";
    }
    std::this_thread::sleep_for(std::chrono::seconds(1));
  }
}

// Blocks until the candidate is elected.
v3electionpb::LeaderKey Campaign(v3electionpb::Election::Stub& election, int64_t lease_id,
                                 const std::string& name) {
  v3electionpb::CampaignRequest request;
  request.set_name("scheduler");
  request.set_lease(lease_id);
  request.set_value(name);
  grpc::ClientContext context;
  v3electionpb::CampaignResponse response;
  Check(election.Campaign(&context, request, &response));
  return response.leader();
}

// Writes the key and returns true, unless the leadership has ended. A lease can expire at any time,
// for example while this process is paused. Only a check in the same transaction as the write is
// reliable.
bool PutIfLeader(etcdserverpb::KV::Stub& kv, const v3electionpb::LeaderKey& leader,
                 const std::string& key, const std::string& value) {
  etcdserverpb::TxnRequest request;
  etcdserverpb::Compare* is_leader = request.add_compare();
  is_leader->set_key(leader.key());
  is_leader->set_target(etcdserverpb::Compare::CREATE);
  is_leader->set_result(etcdserverpb::Compare::EQUAL);
  is_leader->set_create_revision(leader.rev());
  etcdserverpb::PutRequest* put = request.add_success()->mutable_request_put();
  put->set_key(key);
  put->set_value(value);
  etcdserverpb::TxnResponse response;
  Check(kv.Txn(NewContext().get(), request, &response));
  return response.succeeded();
}

}  // namespace

int main(int argc, char** argv) {
  int jobs = 0;
  if (argc != 3 || !absl::SimpleAtoi(argv[2], &jobs)) Fail("usage: elect NAME JOBS");
  const std::string name = argv[1];
  const auto channel = Connect();

  const auto leases = etcdserverpb::Lease::NewStub(channel);
  etcdserverpb::LeaseGrantRequest grant;
  grant.set_ttl(kTtlSeconds);
  etcdserverpb::LeaseGrantResponse lease;
  Check(leases->LeaseGrant(NewContext().get(), grant, &lease));
  const std::jthread renewer(KeepAlive, leases.get(), lease.id());

  std::cout << name << ": campaigning" << std::endl;
  const auto leader = Campaign(*v3electionpb::Election::NewStub(channel), lease.id(), name);
  std::cout << name << ": elected" << std::endl;

  const auto kv = etcdserverpb::KV::NewStub(channel);
  for (int job = 1; job <= jobs; ++job) {
    if (!PutIfLeader(*kv, leader, "last-job", absl::StrCat(job, " by ", name))) {
      Fail(name + ": lost the leadership");
    }
    std::this_thread::sleep_for(std::chrono::seconds(1));
  }

  // Revoking the lease deletes the leader's key, so the next candidate is elected at once.
  etcdserverpb::LeaseRevokeRequest revoke;
  revoke.set_id(lease.id());
  etcdserverpb::LeaseRevokeResponse revoked;
  Check(leases->LeaseRevoke(NewContext().get(), revoke, &revoked));
  std::cout << name << ": resigned" << std::endl;
}
