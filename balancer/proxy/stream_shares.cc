#include "balancer/proxy/stream_shares.h"

#include <utility>

#include "absl/algorithm/container.h"
#include "common/base/check.h"

namespace synod::balancer {
namespace {

// Returns whether a client that needs a backend stream (the requester) may take one from another
// client (the victim). Without the factor of 2, two clients with similar stream counts would keep
// preempting each other.
bool ShouldPreempt(size_t victim_streams, size_t requester_streams) {
  return victim_streams >= 2 * (requester_streams + 1);
}

}  // namespace

void StreamShares::Holder::Unregister() {
  if (shares_ == nullptr) return;
  auto& hosts = std::exchange(shares_, nullptr)->hosts_;
  const auto host = hosts.find(client_host());
  if (--host->second.stream_count == 0) return hosts.erase(host);
  const auto client = host->second.clients.find(client_);
  Holders& client_holders = client->second;
  client_holders[index_] = client_holders.back();
  client_holders[index_]->index_ = index_;
  client_holders.pop_back();
  if (client_holders.empty()) host->second.clients.erase(client);
}

void StreamShares::Register(Holder* holder) {
  SYNOD_CHECK(holder->shares_ == nullptr);
  Host& host = hosts_[holder->client_host()];
  Holders& client_holders = host.clients[holder->client_];
  holder->shares_ = this;
  holder->index_ = client_holders.size();
  client_holders.push_back(holder);
  ++host.stream_count;
}

StreamShares::Holder* StreamShares::FindVictim(const Holder& requester) const {
  if (hosts_.empty()) return nullptr;
  const Host& largest_host = absl::c_max_element(hosts_, [](const auto& a, const auto& b) {
                               return a.second.stream_count < b.second.stream_count;
                             })->second;
  const auto requester_host = hosts_.find(requester.client_host());
  const bool is_new_host = requester_host == hosts_.end();
  if (ShouldPreempt(largest_host.stream_count,
                    is_new_host ? 0 : requester_host->second.stream_count))
    return LargestClient(largest_host).back();
  if (is_new_host) return nullptr;

  const auto& clients = requester_host->second.clients;
  const auto requester_client = clients.find(requester.client_);
  const Holders& largest_client = LargestClient(requester_host->second);
  const size_t requester_streams =
      requester_client == clients.end() ? 0 : requester_client->second.size();
  return ShouldPreempt(largest_client.size(), requester_streams) ? largest_client.back() : nullptr;
}

const StreamShares::Holders& StreamShares::LargestClient(const Host& host) {
  const auto has_fewer_streams = [](const auto& a, const auto& b) {
    return a.second.size() < b.second.size();
  };
  return absl::c_max_element(host.clients, has_fewer_streams)->second;
}

}  // namespace synod::balancer
