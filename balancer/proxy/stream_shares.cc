#include "balancer/proxy/stream_shares.h"

#include <algorithm>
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
  StreamShares& shares = *std::exchange(shares_, nullptr);
  Host& host = *share_->host;
  --host.stream_count;
  share_->holders[index_] = share_->holders.back();
  share_->holders[index_]->index_ = index_;
  share_->holders.pop_back();
  if (!share_->holders.empty()) return;

  host.clients[share_->index] = host.clients.back();
  host.clients[share_->index]->index = share_->index;
  host.clients.pop_back();
  shares.clients_.erase(client_);
  if (host.clients.empty()) shares.hosts_.erase(client_host());
}

void StreamShares::Register(Holder* holder) {
  SYNOD_CHECK(holder->shares_ == nullptr);
  Client& client = clients_[holder->client_];
  if (client.host == nullptr) {
    client.host = &hosts_[holder->client_host()];
    client.index = client.host->clients.size();
    client.host->clients.push_back(&client);
  }

  holder->shares_ = this;
  holder->share_ = &client;
  holder->index_ = client.holders.size();
  client.holders.push_back(holder);
  ++client.host->stream_count;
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
    return LargestClient(largest_host).holders.back();
  if (is_new_host) return nullptr;

  const auto requester_client = clients_.find(requester.client_);
  const auto& largest_client = LargestClient(requester_host->second).holders;
  const size_t requester_streams =
      requester_client == clients_.end() ? 0 : requester_client->second.holders.size();
  return ShouldPreempt(largest_client.size(), requester_streams) ? largest_client.back() : nullptr;
}

const StreamShares::Client& StreamShares::LargestClient(const Host& host) {
  return **std::ranges::max_element(host.clients, {},
                                    [](const Client* client) { return client->holders.size(); });
}

}  // namespace synod::balancer
