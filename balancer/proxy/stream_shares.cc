#include "balancer/proxy/stream_shares.h"

#include <utility>

#include "absl/algorithm/container.h"
#include "common/base/check.h"

namespace synod::balancer {
namespace {

// The factor of 2 prevents two clients of similar size from repeatedly preempting each other.
bool ShouldPreempt(size_t held, size_t held_by_requester) {
  return held >= 2 * (held_by_requester + 1);
}

}  // namespace

void StreamShares::Holder::Leave() {
  if (shares_ == nullptr) return;
  auto& hosts = std::exchange(shares_, nullptr)->hosts_;
  const auto host = hosts.find(client_->host());
  if (--host->second.streams == 0) return hosts.erase(host);
  const auto client = host->second.clients.find(client_);
  Holders& holders = client->second;
  holders[index_] = holders.back();
  holders[index_]->index_ = index_;
  holders.pop_back();
  if (holders.empty()) host->second.clients.erase(client);
}

void StreamShares::Add(Holder* holder) {
  SYNOD_CHECK(holder->shares_ == nullptr);
  Host& host = hosts_[holder->client_->host()];
  Holders& holders = host.clients[holder->client_];
  holder->shares_ = this;
  holder->index_ = holders.size();
  holders.push_back(holder);
  ++host.streams;
}

StreamShares::Holder* StreamShares::FindVictim(const Holder& requester) const {
  if (hosts_.empty()) return nullptr;
  const Host& largest_host = absl::c_max_element(hosts_, [](const auto& a, const auto& b) {
                               return a.second.streams < b.second.streams;
                             })->second;
  const auto own = hosts_.find(requester.client_->host());
  const bool is_new_host = own == hosts_.end();
  if (ShouldPreempt(largest_host.streams, is_new_host ? 0 : own->second.streams))
    return LargestClient(largest_host).back();
  if (is_new_host) return nullptr;

  const auto& clients = own->second.clients;
  const auto self = clients.find(requester.client_);
  const Holders& largest = LargestClient(own->second);
  const size_t held = self == clients.end() ? 0 : self->second.size();
  return ShouldPreempt(largest.size(), held) ? largest.back() : nullptr;
}

const StreamShares::Holders& StreamShares::LargestClient(const Host& host) {
  const auto smaller = [](const auto& a, const auto& b) {
    return a.second.size() < b.second.size();
  };
  return absl::c_max_element(host.clients, smaller)->second;
}

}  // namespace synod::balancer
