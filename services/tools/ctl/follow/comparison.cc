#include "services/tools/ctl/follow/comparison.h"

#include <algorithm>
#include <tuple>

#include "absl/strings/str_cat.h"
#include "common/base/escaping.h"
#include "common/etcd/errors.h"
#include "etcd/kv.grpc.pb.h"
#include "services/tools/ctl/follow/followed_etcd.h"

namespace synod::ctl {
namespace {

class KeyComparison {
 public:
  KeyComparison(RetryingClient& synod, RetryingClient& etcd, int64_t revision)
      : synod_(synod), etcd_(etcd), revision_(revision) {}

  // Returns whether more pages follow.
  absl::StatusOr<bool> CompareNextPage() {
    using etcdserverpb::KV;
    etcdserverpb::RangeRequest request;
    request.set_key(next_key_);
    request.set_range_end(std::string(1, '\0'));
    request.set_revision(revision_);
    request.set_limit(page_keys_);
    request.set_serializable(true);
    const auto ours = synod_.Call<KV>(&KV::Stub::Range, request);
    if (absl::IsResourceExhausted(ours.status()) && page_keys_ > 1) {
      page_keys_ /= 2;  // The values have become much larger.
      return true;
    }
    RETURN_IF_ERROR(ours.status());

    // etcd visits all keys of a range, whatever the limit, so its range ends with the page.
    if (ours->more()) request.set_range_end(ours->kvs().rbegin()->key() + '\0');
    request.set_limit(page_keys_ + 1);
    ASSIGN_OR_RETURN(const auto theirs, etcd_.Call<KV>(&KV::Stub::Range, request));
    RETURN_IF_ERROR(Compare(*ours, theirs));

    key_count_ += ours->kvs_size();
    next_key_ = request.range_end();
    const auto fitting_keys = page_keys_ * kPageBytes / static_cast<int64_t>(theirs.ByteSizeLong());
    page_keys_ = std::clamp<int64_t>(fitting_keys, 1, std::min(2 * page_keys_, kMaxPageKeys));
    return ours->more();
  }

  int64_t key_count() const { return key_count_; }

 private:
  static constexpr int64_t kPageBytes = 4 << 20;
  static constexpr int64_t kMaxPageKeys = 10'000;

  absl::Status Compare(const etcdserverpb::RangeResponse& ours,
                       const etcdserverpb::RangeResponse& theirs) const {
    const auto fields = [](const mvccpb::KeyValue& kv) {
      return std::tuple(absl::string_view(kv.key()), absl::string_view(kv.value()),
                        kv.create_revision(), kv.mod_revision(), kv.version(), kv.lease());
    };
    const auto [our, their] = std::ranges::mismatch(ours.kvs(), theirs.kvs(), {}, fields, fields);
    const bool has_our = our != ours.kvs().end();
    const bool has_their = their != theirs.kvs().end();
    if (!has_our && !has_their) return absl::OkStatus();

    const bool is_ours_first = has_our && (!has_their || our->key() <= their->key());
    const char* const difference = !is_ours_first                            ? " is only in etcd"
                                   : has_their && our->key() == their->key() ? " differs"
                                                                             : " is not in etcd";
    return DivergenceError(absl::StrCat("the key ",
                                        QuoteKeyPrefix(is_ours_first ? our->key() : their->key()),
                                        difference, " at revision ", revision_));
  }

  RetryingClient& synod_;
  RetryingClient& etcd_;
  const int64_t revision_;
  std::string next_key_ = std::string(1, '\0');
  int64_t page_keys_ = 64;
  int64_t key_count_ = 0;
};

}  // namespace

absl::Status DivergenceError(absl::string_view evidence) {
  return absl::FailedPreconditionError(
      absl::StrCat("the standby is not a copy of this etcd cluster: ", evidence,
                   "; check --follow, or import a new snapshot with 'synodctl migrate --standby'"));
}

std::string QuoteKeyPrefix(absl::string_view key) {
  constexpr size_t kMaxBytes = 256;
  return absl::StrCat(QuoteForShell(key.substr(0, kMaxBytes)), key.size() > kMaxBytes ? "..." : "");
}

absl::StatusOr<int64_t> CompareAllKeys(RetryingClient& synod, RetryingClient& etcd,
                                       int64_t revision) {
  KeyComparison comparison(synod, etcd, revision);
  absl::StatusOr<bool> has_more = true;
  while (has_more.value_or(false)) has_more = comparison.CompareNextPage();
  if (etcd::ErrorOf(has_more.status()) == etcd::Error::kCompacted) {
    return absl::FailedPreconditionError(absl::StrCat(
        "revision ", revision, " was compacted during the comparison; run the command again"));
  }
  RETURN_IF_ERROR(has_more.status());
  return comparison.key_count();
}

absl::Status CompareFirstKeys(RetryingClient& synod, RetryingClient& etcd, int64_t revision) {
  const absl::Status status = KeyComparison(synod, etcd, revision).CompareNextPage().status();
  return etcd::ErrorOf(status) == etcd::Error::kCompacted ? CompactedPastError(revision) : status;
}

}  // namespace synod::ctl
