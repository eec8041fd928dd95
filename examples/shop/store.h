// A small client of Synod's etcd API, on generated stubs. It logs in whenever the store asks for a
// token. All methods are thread-safe and block.
//
// Errors can be returned to a service's callers as they are. UNAVAILABLE means that the call can be
// repeated, and that a write may or may not have been applied. All other errors are INTERNAL.
#ifndef SYNOD_EXAMPLES_SHOP_STORE_H_
#define SYNOD_EXAMPLES_SHOP_STORE_H_

#include <grpcpp/grpcpp.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "etcd/auth.grpc.pb.h"
#include "etcd/kv.grpc.pb.h"
#include "etcd/lease.grpc.pb.h"
#include "etcd/watch.grpc.pb.h"

namespace shop {

// A key as it was read.
struct Entry {
  std::string key;
  std::string value;
  int64_t mod_revision = 0;   // The revision of the key's last change, or 0 if it does not exist.
  int64_t read_revision = 0;  // The store's revision at the time of the read.

  bool exists() const { return mod_revision != 0; }
};

class Store {
 public:
  Store(const std::shared_ptr<grpc::Channel>& channel, std::string user, std::string password);

  grpc::Status Get(const std::string& key, Entry* entry);

  // Writes the values of all `entries` in one transaction, unless one of the keys has been created
  // or changed since it was read. Sets `committed` accordingly.
  grpc::Status Commit(const std::vector<Entry>& entries, bool* committed);

  // Waits until the key differs from `entry`, or until the call of `caller` ends.
  grpc::Status AwaitChange(const Entry& entry, const grpc::ServerContext& caller);

  grpc::Status GrantLease(int64_t ttl_seconds, int64_t* lease);
  // Sets `expired` if the store reports that the lease no longer exists.
  grpc::Status RenewLease(int64_t lease, bool* expired);
  grpc::Status RevokeLease(int64_t lease);

  // Writes a key that is deleted with `lease`, unless the key already has that lease.
  grpc::Status PutWithLease(const std::string& key, const std::string& value, int64_t lease);

 private:
  // Runs `rpc` with a deadline and the token. If the token is rejected, logs in and runs it again.
  grpc::Status Call(const std::function<grpc::Status(grpc::ClientContext*)>& rpc);
  grpc::Status LogIn();
  void AddToken(grpc::ClientContext* context);

  const std::unique_ptr<etcdserverpb::Auth::Stub> auth_;
  const std::unique_ptr<etcdserverpb::KV::Stub> kv_;
  const std::unique_ptr<etcdserverpb::Lease::Stub> lease_;
  const std::unique_ptr<etcdserverpb::Watch::Stub> watch_;
  const std::string user_;
  const std::string password_;

  std::mutex mutex_;
  std::string token_;  // Guarded by `mutex_`.
};

}  // namespace shop

#endif  // SYNOD_EXAMPLES_SHOP_STORE_H_
