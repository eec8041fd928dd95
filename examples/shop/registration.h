// Keeps a replica's address in the store, where the balancers find it. The key has a lease, so it
// disappears when the replica dies. register.py does the same in Python.
#ifndef SYNOD_EXAMPLES_SHOP_REGISTRATION_H_
#define SYNOD_EXAMPLES_SHOP_REGISTRATION_H_

#include <cstdint>
#include <functional>
#include <string>
#include <thread>

#include "absl/synchronization/notification.h"
#include "store.h"

namespace shop {

class Registration {
 public:
  // Starts a thread that registers `address` under services/POOL/, and registers it again if the
  // lease or the key is lost. That thread calls `on_registered` after each success.
  Registration(Store* store, const std::string& pool, const std::string& address,
               std::function<void()> on_registered);

  // Deletes the key. If the store is unavailable, the key remains until its lease expires.
  ~Registration();

 private:
  void Run();
  grpc::Status Refresh();

  Store* const store_;
  const std::string key_;
  const std::string address_;
  const std::function<void()> on_registered_;
  int64_t lease_ = 0;  // Accessed only by `thread_`.
  absl::Notification stop_;
  std::thread thread_;
};

}  // namespace shop

#endif  // SYNOD_EXAMPLES_SHOP_REGISTRATION_H_
