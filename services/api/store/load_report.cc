#include "services/api/store/load_report.h"

#include <algorithm>
#include <cmath>
#include <map>
#include <tuple>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "services/api/call/call_load.h"

namespace synod::api {
namespace {

using store::v1::LoadRequest;
using store::v1::LoadResponse;

constexpr uint32_t kDefaultLoadEntries = 20;
constexpr uint32_t kDefaultLoadDepth = 3;
constexpr uint32_t kMaxLoadDepth = 8;
constexpr uint32_t kDefaultLoadWindowMs = 10'000;

// An entry needs this many times the load of an entry on the level above to take its place, so that
// the details of one prefix do not crowd out the other prefixes.
constexpr double kLevelPenalty = 10;
// Keeps evenly loaded keys, whose differences are only sampling noise, out of the list.
constexpr double kMinShareOfParent = 0.02;

double WeightOf(const LoadResponse::Entry& entry) {
  return LoadWeight(entry.reads_per_second() + entry.writes_per_second(),
                    entry.request_bytes_per_second() + entry.response_bytes_per_second());
}

void AddRates(const LoadResponse::Entry& rates, LoadResponse::Entry& sum) {
  sum.set_reads_per_second(sum.reads_per_second() + rates.reads_per_second());
  sum.set_writes_per_second(sum.writes_per_second() + rates.writes_per_second());
  sum.set_request_bytes_per_second(sum.request_bytes_per_second() +
                                   rates.request_bytes_per_second());
  sum.set_response_bytes_per_second(sum.response_bytes_per_second() +
                                    rates.response_bytes_per_second());
}

// Returns the end of the word that starts at `start`, such as "user" in "user17" or "job:" in
// "job:a". A digit or a binary byte is a word of its own.
size_t EndOfWord(absl::string_view key, size_t start) {
  const auto byte = [key](size_t i) {
    return static_cast<unsigned char>(i < key.size() ? key[i] : 0);
  };
  size_t end = start;
  if (absl::ascii_ispunct(byte(end))) ++end;
  if (!absl::ascii_isalpha(byte(end))) return end + 1;
  while (absl::ascii_isalpha(byte(end))) ++end;
  return absl::ascii_ispunct(byte(end)) ? end + 1 : end;
}

}  // namespace

LoadReport::LoadReport(LoadRequest request) : request_(std::move(request)) {
  const auto choose = [](uint32_t value, uint32_t default_value, int64_t max) {
    return value == 0 ? default_value : std::min(value, static_cast<uint32_t>(max));
  };
  request_.set_limit(choose(request_.limit(), kDefaultLoadEntries, kMaxEntries));
  request_.set_depth(choose(request_.depth(), kDefaultLoadDepth, kMaxLoadDepth));
  request_.set_window_ms(choose(request_.window_ms(), kDefaultLoadWindowMs,
                                absl::ToInt64Milliseconds(LoadSketch::kMaxWindow)));
}

std::vector<absl::string_view> LoadReport::PathTo(absl::string_view name) const {
  if (request_.by() != LoadRequest::PREFIX) return {name};
  std::vector<absl::string_view> path;
  size_t end = request_.prefix().size();
  do {
    if (const size_t slash = name.find('/', end + 1); slash != absl::string_view::npos) {
      end = slash + 1;
    } else {
      end = path.empty() ? EndOfWord(name, end) : name.size();
    }
    path.push_back(name.substr(0, end));
  } while (end < name.size() && path.size() < request_.depth());
  return path;
}

LoadReport::Entry& LoadReport::EntryFor(absl::string_view name) {
  const auto [position, is_new] = entries_.try_emplace(name);
  if (is_new) position->second.set_name(position->first);
  return position->second;
}

void LoadReport::Add(const LoadSketch& sketch, MonotonicTime now) {
  const absl::Duration window = absl::Milliseconds(request_.window_ms());
  sketch.Visit(now - window, [&](const LoadSketch::Sample& sample, double count) {
    AddSample(sample, count / absl::ToDoubleSeconds(window));
  });
}

void LoadReport::AddSample(const LoadSketch::Sample& sample, double per_second) {
  if (!sample.keys.empty()) per_second /= static_cast<double>(sample.keys.size());
  const Traffic& traffic = sample.traffic;
  Entry rates;
  rates.set_reads_per_second(sample.is_write ? 0 : per_second * traffic.calls);
  rates.set_writes_per_second(sample.is_write ? per_second * traffic.calls : 0);
  rates.set_request_bytes_per_second(per_second * static_cast<double>(traffic.request_bytes));
  rates.set_response_bytes_per_second(per_second * static_cast<double>(traffic.response_bytes));
  const auto add = [&](absl::string_view key) {
    if (!absl::StartsWith(key, request_.prefix())) return;
    AddRates(rates, total_);
    if (request_.by() == LoadRequest::CLIENT) {
      AddRates(rates, EntryFor(sample.client));
    } else if (request_.by() == LoadRequest::USER) {
      AddRates(rates, EntryFor(sample.user));
    } else if (request_.by() == LoadRequest::METHOD) {
      const absl::string_view path = etcd::GetMethodInfo(sample.method).path;
      AddRates(rates, EntryFor(path.substr(path.rfind('/') + 1)));
    } else if (!sample.keys.empty()) {
      for (const absl::string_view prefix : PathTo(key)) AddRates(rates, EntryFor(prefix));
    }
  };
  if (sample.keys.empty()) add({});
  for (const std::string& key : sample.keys) add(key);
}

void LoadReport::Add(const LoadResponse& part) {
  AddRates(part.total(), total_);
  for (const Entry& entry : part.entries()) AddRates(entry, EntryFor(entry.name()));
}

std::vector<LoadReport::Entry*> LoadReport::Rank() {
  const auto is_negligible = [this](absl::string_view parent, absl::string_view child) {
    const auto outer = entries_.find(parent), inner = entries_.find(child);
    return outer == entries_.end() || inner == entries_.end() ||
           WeightOf(inner->second) < kMinShareOfParent * WeightOf(outer->second);
  };
  std::vector<std::tuple<bool, double, absl::string_view, Entry*>> candidates;
  for (auto& [name, entry] : entries_) {
    const std::vector<absl::string_view> path = PathTo(name);
    const bool is_minor = std::ranges::adjacent_find(path, is_negligible) != path.end();
    // A response of the maximum size may be merged with others, where a minor entry can matter.
    if (is_minor && request_.limit() < kMaxEntries) continue;
    entry.set_level(static_cast<uint32_t>(path.size() - 1));
    candidates.emplace_back(is_minor, -WeightOf(entry) / std::pow(kLevelPenalty, entry.level()),
                            name, &entry);
  }
  std::sort(candidates.begin(), candidates.end());
  std::vector<Entry*> ranking;
  for (const auto& [is_minor, score, name, entry] : candidates) ranking.push_back(entry);
  return ranking;
}

// A client could otherwise hide by posing as the proxy of many addresses.
void LoadReport::CombineMinorProxiedClients() {
  const std::vector<Entry*> ranking = Rank();
  for (size_t i = request_.limit(); i < ranking.size(); ++i) {
    const std::string name = ranking[i]->name();
    const size_t via = absl::string_view(name).find(kViaProxy);
    if (via == absl::string_view::npos) continue;
    Entry& others = EntryFor(absl::StrCat("others", name.substr(via)));
    if (&others == ranking[i]) continue;
    AddRates(*ranking[i], others);
    entries_.erase(name);
  }
}

LoadResponse LoadReport::Finish() && {
  if (request_.by() == LoadRequest::CLIENT) CombineMinorProxiedClients();
  std::vector<Entry*> ranking = Rank();
  if (ranking.size() > request_.limit()) ranking.resize(request_.limit());

  using TreePosition = std::vector<std::pair<double, absl::string_view>>;
  std::map<TreePosition, const Entry*> tree;
  for (Entry* const entry : ranking) {
    entry->set_share(WeightOf(*entry) / WeightOf(total_));
    TreePosition position;
    for (const absl::string_view name : PathTo(entry->name()))
      position.emplace_back(-WeightOf(EntryFor(name)), name);
    tree.emplace(std::move(position), entry);
  }
  LoadResponse response;
  for (const auto& [position, entry] : tree) *response.add_entries() = *entry;
  total_.set_share(WeightOf(total_) > 0 ? 1 : 0);
  *response.mutable_total() = total_;
  response.set_window_ms(request_.window_ms());
  return response;
}

}  // namespace synod::api
