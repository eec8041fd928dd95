#include "services/store/kv/dedup/large_responses.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"

namespace synod::kv {
namespace {

constexpr char kResponseUsageKey[] = "kv.dedup.responses";
constexpr absl::string_view kSharePrefix = "kv.dedup.share.";
constexpr absl::string_view kResponsePrefix = "kv.dedup.response.";

// Returns the common key prefix of a share's responses. Like `share_key`, the prefix ends with the
// share number.
std::string ResponsePrefixOf(absl::string_view share_key) {
  return absl::StrCat(kResponsePrefix, share_key.substr(kSharePrefix.size()));
}
std::string ShareKeyOf(absl::string_view response_key) {
  return absl::StrCat(kSharePrefix, response_key.substr(kResponsePrefix.size(), sizeof(int64_t)));
}

int64_t ChargedBytes(absl::string_view key, absl::string_view response) {
  return std::ssize(key) + std::ssize(response);
}

}  // namespace

// Space usage, either in total or for one share.
struct LargeResponses::Usage {
  int64_t bytes = 0;
  int64_t responses_added = 0;   // used only in the total, to number the responses
  std::string scan_start_key{};  // used only in a share; lower bound on its response keys

  static void Fields(auto& codec, auto& usage) {
    codec.Number(usage.bytes);
    codec.Number(usage.responses_added);
    codec.Bytes(usage.scan_start_key);
  }
};

std::string LargeResponses::Add(int64_t share_number, std::string response) {
  Usage total = reader_.Get<Usage>(kResponseUsageKey).value_or(Usage());
  const std::string share_key = NumberedKey(kSharePrefix, share_number);
  std::string key = NumberedKey(ResponsePrefixOf(share_key), ++total.responses_added);
  Usage share = reader_.Get<Usage>(share_key).value_or(Usage{.scan_start_key = key});
  share.bytes += ChargedBytes(key, response);
  total.bytes += ChargedBytes(key, response);
  SaveShare(share_key, share);
  writes_.PutMeta(key, std::move(response));
  if (const int64_t max_bytes = limits_.max_total_large_response_bytes; total.bytes > max_bytes) {
    total.bytes -= Evict(total.bytes - max_bytes + max_bytes / limits_.extra_eviction_divisor);
  }
  writes_.PutMeta(kResponseUsageKey, EncodeRecord(total));
  return key;
}

void LargeResponses::Erase(absl::string_view key) {
  const std::optional<std::string> response = reader_.GetBytes(key);
  if (!response) return;
  const std::string share_key = ShareKeyOf(key);
  std::optional<Usage> share = reader_.Get<Usage>(share_key);
  std::optional<Usage> total = reader_.Get<Usage>(kResponseUsageKey);
  if (!share || !total) return reader_.MarkCorrupt(key);
  share->bytes -= ChargedBytes(key, *response);
  total->bytes -= ChargedBytes(key, *response);
  SaveShare(share_key, *share);
  writes_.PutMeta(kResponseUsageKey, EncodeRecord(*total));
  writes_.EraseMeta(key);
}

int64_t LargeResponses::Evict(int64_t bytes) {
  std::vector<std::pair<std::string, Usage>> shares;
  reader_.Walk(kSharePrefix, "", [&](absl::string_view key, absl::string_view record) {
    shares.emplace_back(std::string(key), reader_.Decode<Usage>(key, record).value_or(Usage()));
    return true;
  });
  std::stable_sort(shares.begin(), shares.end(),
                   [](const auto& a, const auto& b) { return a.second.bytes > b.second.bytes; });
  int64_t freed_bytes = 0;
  for (auto& [share_key, share] : shares) {
    if (freed_bytes >= bytes) break;
    const int64_t previously_freed_bytes = freed_bytes;
    std::vector<std::string> evicted_keys;
    reader_.Walk(ResponsePrefixOf(share_key), share.scan_start_key,
                 [&](absl::string_view key, absl::string_view response) {
                   evicted_keys.emplace_back(key);
                   freed_bytes += ChargedBytes(key, response);
                   return freed_bytes < bytes;
                 });
    for (const std::string& key : evicted_keys) writes_.EraseMeta(key);
    if (!evicted_keys.empty()) share.scan_start_key = evicted_keys.back();
    share.bytes -= freed_bytes - previously_freed_bytes;
    SaveShare(share_key, share);
  }
  return freed_bytes;
}

void LargeResponses::SaveShare(const std::string& key, const Usage& share) {
  share.bytes > 0 ? writes_.PutMeta(key, EncodeRecord(share)) : writes_.EraseMeta(key);
}

}  // namespace synod::kv
