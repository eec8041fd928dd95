#include "registration.h"

#include <iostream>
#include <utility>

#include "absl/time/time.h"

namespace shop {
namespace {

constexpr int64_t kLeaseSeconds = 10;
constexpr absl::Duration kRefreshInterval = absl::Seconds(2);

}  // namespace

Registration::Registration(Store* store, const std::string& pool, const std::string& address,
                           std::function<void()> on_registered)
    : store_(store),
      key_("services/" + pool + "/" + address),
      address_(address),
      on_registered_(std::move(on_registered)),
      thread_([this] { Run(); }) {}

Registration::~Registration() {
  stop_.Notify();
  thread_.join();
}

void Registration::Run() {
  std::string last_report;
  do {
    const grpc::Status status = Refresh();
    if (status.ok()) on_registered_();
    const std::string report =
        status.ok() ? "registered as " + key_ : "cannot register: " + status.error_message();
    if (std::exchange(last_report, report) != report) std::clog << report + "\n";
  } while (!stop_.WaitForNotificationWithTimeout(kRefreshInterval));

  if (lease_ == 0) return;
  if (const grpc::Status status = store_->RevokeLease(lease_); !status.ok())
    std::clog << "cannot deregister: " + status.error_message() + "\n";
}

grpc::Status Registration::Refresh() {
  // A failed renewal does not mean that the lease has expired. Leases outlast an outage of the
  // store, so keep this one until the store reports its end.
  bool needs_lease = lease_ == 0;
  if (!needs_lease) {
    if (grpc::Status status = store_->RenewLease(lease_, &needs_lease); !status.ok()) return status;
  }
  if (needs_lease) {
    if (grpc::Status status = store_->GrantLease(kLeaseSeconds, &lease_); !status.ok())
      return status;
  }
  return store_->PutWithLease(key_, address_, lease_);
}

}  // namespace shop
