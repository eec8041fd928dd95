// Identifies the client that a request's resource usage is charged to (see fair_share.h).
#ifndef SYNOD_COMMON_LIMITS_CLIENT_ID_H_
#define SYNOD_COMMON_LIMITS_CLIENT_ID_H_

#include <array>
#include <compare>
#include <cstddef>
#include <cstdint>

namespace synod {

// The nested groups that a client belongs to. Each field is a hash that is valid only within this
// process. A proposer may put a value derived from these hashes in a command, but replicas must not
// compute such a value themselves.
//
// The server verifies the first two fields. The last two come from metadata that a proxy adds and
// that any client can forge. They only subdivide the share of the connection, so a client cannot
// obtain more than that share by forging them.
struct ClientId {
  static constexpr size_t kLevels = 4;
  using Groups = std::array<uint64_t, kLevels>;

  // The authenticated user. For an anonymous client, the IP address that it connects from.
  uint64_t principal = 0;
  uint64_t connection = 0;
  // The IP address and the connection of the client behind a proxy.
  uint64_t proxied_host = 0;
  uint64_t proxied_connection = 0;

  // Returns one key per level, from the widest group to the client itself. A proxied host is one
  // group across all connections of its proxy.
  Groups groups() const {
    const uint64_t connection_group = Combine(principal, connection);
    return {principal, connection_group,
            proxied_host == 0 ? connection_group : Combine(principal, proxied_host),
            Combine(Combine(connection_group, proxied_host), proxied_connection)};
  }

  friend auto operator<=>(const ClientId&, const ClientId&) = default;

 private:
  static uint64_t Combine(uint64_t outer, uint64_t inner) {
    return outer * 0x9e3779b97f4a7c15 + inner;
  }
};

}  // namespace synod

#endif  // SYNOD_COMMON_LIMITS_CLIENT_ID_H_
