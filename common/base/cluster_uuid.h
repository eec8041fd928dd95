// The unique identity of a cluster. The cluster ID and the member IDs are not unique, because they
// are derived from command-line flags. Two clusters that are bootstrapped with the same flags have
// the same IDs but different UUIDs.
//
// Thread safety: immutable.
#ifndef SYNOD_COMMON_BASE_CLUSTER_UUID_H_
#define SYNOD_COMMON_BASE_CLUSTER_UUID_H_

#include <compare>
#include <cstdint>
#include <optional>
#include <string>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"

namespace synod {

class ClusterUuid {
 public:
  // Constructs the nil UUID, which means "unknown".
  constexpr ClusterUuid() = default;
  constexpr ClusterUuid(uint64_t high, uint64_t low) : high_(high), low_(low) {}

  // Returns a version 7 UUID (RFC 9562), which consists of the time in milliseconds and 74 random
  // bits.
  static ClusterUuid Generate(absl::Time now);
  // Like Generate(), for a cluster that begins with restored or recovered data. The UUID has
  // version 8, so that everyone who learns it can tell the cluster from one that began empty.
  static ClusterUuid GenerateRestored(absl::Time now);

  // Parses the output of ToString(), ignoring case. Returns nullopt for any other text.
  static std::optional<ClusterUuid> Parse(absl::string_view text);

  // Returns the 8-4-4-4-12 hexadecimal form, or an empty string for the nil UUID.
  std::string ToString() const;

  // Returns the time that was passed to Generate(), truncated to milliseconds.
  absl::Time generated_at() const;
  bool is_restored() const;  // See GenerateRestored().

  constexpr uint64_t high() const { return high_; }
  constexpr uint64_t low() const { return low_; }
  constexpr explicit operator bool() const { return high_ != 0 || low_ != 0; }

  friend constexpr auto operator<=>(const ClusterUuid&, const ClusterUuid&) = default;

 private:
  uint64_t high_ = 0;
  uint64_t low_ = 0;
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_CLUSTER_UUID_H_
