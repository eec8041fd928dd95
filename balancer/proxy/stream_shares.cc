#include "balancer/proxy/stream_shares.h"

#include <algorithm>
#include <utility>

#include "common/check.h"

namespace synod::balancer {

void StreamShares::Holder::Leave() {
  if (shares_ == nullptr) return;
  auto& by_client = std::exchange(shares_, nullptr)->by_client_;
  const auto share = by_client.find(client_);
  auto& holders = share->second;
  holders[index_] = holders.back();
  holders[index_]->index_ = index_;
  holders.pop_back();
  if (holders.empty()) by_client.erase(share);
}

void StreamShares::Add(Holder* holder) {
  SYNOD_CHECK(holder->shares_ == nullptr);
  auto& holders = by_client_[holder->client_];
  holder->shares_ = this;
  holder->index_ = holders.size();
  holders.push_back(holder);
  most_ = std::max(most_, holders.size());
}

StreamShares::Holder* StreamShares::WhoYieldsTo(const Holder& newcomer) {
  const auto own = by_client_.find(newcomer.client_);
  const size_t asked = 1 + (own == by_client_.end() ? 0 : own->second.size());
  if (most_ < 2 * asked) return nullptr;
  Holder* latest = nullptr;
  most_ = 0;
  for (const auto& [client, holders] : by_client_) {
    if (holders.size() <= most_) continue;
    most_ = holders.size();
    latest = holders.back();
  }
  return most_ < 2 * asked ? nullptr : latest;
}

}  // namespace synod::balancer
