#include "services/api/call/balancer_directory.h"

#include <cstddef>
#include <ranges>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/strip.h"

namespace synod::api {
namespace {

bool IsLoopbackHost(const std::string& host) {
  return host == "localhost" || host == "::1" || absl::StartsWith(host, "127.");
}

}  // namespace

void BalancerDirectory::Add(const void* stream, Balancer balancer) {
  const absl::MutexLock lock(&mutex_);
  balancers_.insert_or_assign(stream, std::move(balancer));
}

void BalancerDirectory::Remove(const void* stream) {
  const absl::MutexLock lock(&mutex_);
  balancers_.erase(stream);
}

void BalancerDirectory::AddUnconfirmed(const void* stream, NameAndHost balancer) {
  const absl::MutexLock lock(&mutex_);
  unconfirmed_.insert_or_assign(stream, std::move(balancer));
}

void BalancerDirectory::RemoveUnconfirmed(const void* stream) {
  const absl::MutexLock lock(&mutex_);
  unconfirmed_.erase(stream);
}

std::set<BalancerDirectory::NameAndHost> BalancerDirectory::ListUnconfirmed() const {
  const absl::MutexLock lock(&mutex_);
  return {std::from_range, std::views::values(unconfirmed_)};
}

std::set<std::string> BalancerDirectory::OtherUrls(const Balancer& caller,
                                                   const Url& client_url) const {
  constexpr size_t kMaxUrls = 16;  // A client connects to every one of them.

  std::set<std::string> urls;
  const absl::MutexLock lock(&mutex_);
  for (const auto& [stream, other] : balancers_) {
    if (other == caller || other.listen_url.scheme != client_url.scheme) continue;
    Url url = other.listen_url;
    std::string& host = url.address.host;
    const bool shares_machine = other.source_host == caller.source_host;
    if (shares_machine && (IsWildcardAddress(host) || host == caller.listen_url.address.host)) {
      host = client_url.address.host;  // The client can reach and verify this name.
    } else if (IsWildcardAddress(host)) {
      host = std::string(absl::StripSuffix(absl::StripPrefix(other.source_host, "["), "]"));
    }
    if (IsLoopbackHost(host) && !(shares_machine && IsLoopbackHost(client_url.address.host)))
      continue;
    urls.insert(url.ToString());
    if (urls.size() == kMaxUrls) break;
  }
  return urls;
}

}  // namespace synod::api
