// Identifies the client that is charged for a request's resource usage (see fair_share.h).
#ifndef SYNOD_COMMON_LIMITS_CLIENT_ID_H_
#define SYNOD_COMMON_LIMITS_CLIENT_ID_H_

#include <array>
#include <compare>
#include <cstddef>
#include <cstdint>

namespace synod {

// A client is identified by a series of nested groups. The widest group is its user or IP address,
// and the narrowest is its own connection. Each field is a hash that differs from one process to
// another. Replicas must therefore not compute these hashes when they apply a command. The node
// that proposes a command may, however, store a value derived from the hashes in the command.
//
// The server verifies the first two fields. The last two come from metadata added by a proxy, so
// any client can forge them. Forging them gains the client nothing, because they only subdivide the
// connection's share of the resources.
struct ClientId {
  static constexpr size_t kLevels = 4;
  using Groups = std::array<uint64_t, kLevels>;

  // The authenticated user, or the client's IP address if the client is anonymous.
  uint64_t principal = 0;
  uint64_t connection = 0;
  // The IP address and the connection of the client behind a proxy.
  uint64_t proxied_host = 0;
  uint64_t proxied_connection = 0;

  // Returns the key of the client's group at each level, from the widest group down to the client
  // itself. All requests from a proxied host belong to the same host group, even if they arrive on
  // different connections from the proxy.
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
