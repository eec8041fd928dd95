// The limits and timeouts that can affect a client. Each time that one acts, Logger::LimitReached()
// logs and counts it. docs/reference/limits.md describes them.
#ifndef SYNOD_COMMON_LOG_LIMITS_H_
#define SYNOD_COMMON_LOG_LIMITS_H_

#include <algorithm>
#include <array>
#include <cstdint>
#include <iterator>

namespace synod {

enum class Limit : uint8_t {
  // Limits of every server.
  kConnections,
  kIdleConnections,
  kConcurrentStreams,
  kCallMemory,
  kHeaderSize,
  kHeaderTimeout,
  kFrameRate,
  kUnresponsiveClient,
  kSlowSender,
  kSlowReader,
  // Limits of a node.
  kRequestMemory,
  kResponseSize,
  kResponseDropped,
  kKeySize,
  kTxnKeys,
  kWriteQueue,
  kWorkQueue,
  kStreams,
  kWatchMemory,
  kRequestSize,
  kAuthSize,
  kReadDuration,
  kBackups,
  kMembers,
  kLeaseKeys,
  kLogins,
  kAlarms,
  kUnreadResponses,
  kSpanningReads,
  kStoreReads,
  // Limits of the balancer.
  kWindowMemory,
  kBackendStreams,
  kBackendConnectTimeout,
  kBackendPingTimeout,
  kBackendStallTimeout,
  kRouteTimeout,
  kRetryBuffer,
  kRetryBudget,
  kRetryWait,
  kSuspectedCrash,
  kShardBacklog,
  kOverload,
  kRouteRate,
  kLockWithdrawals,
};

struct LimitInfo {
  Limit limit;
  const char* name;  // The value of the `limit` label and log field.
  const char* message;
};

inline constexpr LimitInfo kLimits[] = {
    {Limit::kConnections, "connections", "too many connections; rejecting new connection"},
    {Limit::kIdleConnections, "idle_connections", "too many connections; closing idle connection"},
    {Limit::kConcurrentStreams, "concurrent_streams", "connection reached its stream limit"},
    {Limit::kCallMemory, "call_memory", "out of memory for calls; rejecting new call"},
    {Limit::kHeaderSize, "header_size", "headers too large; failing the call"},
    {Limit::kHeaderTimeout, "header_timeout", "closed client connection"},
    {Limit::kFrameRate, "frame_rate", "closed client connection"},
    {Limit::kUnresponsiveClient, "unresponsive_client", "closed client connection"},
    {Limit::kSlowSender, "slow_sender", "request arrives too slowly; failing the call"},
    {Limit::kSlowReader, "slow_reader", "out of buffer memory; evicting a slow client"},
    {Limit::kRequestMemory, "request_memory", "out of memory for requests; failing the call"},
    {Limit::kResponseSize, "response_size", "response too large; failing the call"},
    {Limit::kResponseDropped, "response_dropped", "write was applied, but its response is lost"},
    {Limit::kKeySize, "key_size", "key too long; rejecting the write"},
    {Limit::kTxnKeys, "txn_keys", "transaction examines too many keys; rejecting it"},
    {Limit::kWriteQueue, "write_queue", "too many waiting writes; rejecting the write"},
    {Limit::kWorkQueue, "work_queue", "too many waiting requests; rejecting the call"},
    {Limit::kStreams, "streams", "too many streams; rejecting new stream"},
    {Limit::kWatchMemory, "watch_memory", "out of memory for watches; rejecting a watch request"},
    {Limit::kRequestSize, "request_size", "request too large or too complex; failing the call"},
    {Limit::kAuthSize, "auth_size", "users and roles are too large; rejecting the change"},
    {Limit::kReadDuration, "read_duration", "read exceeded --max-read-duration; failing the call"},
    {Limit::kBackups, "backups", "too many backups in progress; delaying a backup"},
    {Limit::kMembers, "members", "too many members or learners; rejecting the change"},
    {Limit::kLeaseKeys, "lease_keys", "lease has too many keys; revoking it in several revisions"},
    {Limit::kLogins, "logins", "user has too many active logins; not extending a token"},
    {Limit::kAlarms, "alarms", "too many alarms; ignoring a new one"},
    {Limit::kUnreadResponses, "unread_responses", "too many unread responses; delaying a read"},
    {Limit::kSpanningReads, "spanning_reads", "too many reads across shards; delaying a read"},
    {Limit::kStoreReads, "store_reads", "too many reads of usage, history or changes"},
    {Limit::kWindowMemory, "window_memory", "buffer memory is low; slowing a transfer"},
    {Limit::kBackendStreams, "backend_streams", "backend stream limit reached"},
    {Limit::kBackendConnectTimeout, "backend_connect_timeout", "timed out connecting to backend"},
    {Limit::kBackendPingTimeout, "backend_ping_timeout", "connection to backend is unresponsive"},
    {Limit::kBackendStallTimeout, "backend_stall_timeout", "call to backend has stalled"},
    {Limit::kRouteTimeout, "route_timeout", "call exceeded the timeout of its route"},
    {Limit::kRetryBuffer, "retry_buffer", "request is no longer kept for a retry"},
    {Limit::kRetryBudget, "retry_budget", "retry budget exhausted"},
    {Limit::kRetryWait, "retry_wait", "call timed out waiting for the cluster"},
    {Limit::kSuspectedCrash, "suspected_crash", "not retrying a read that may have crashed a node"},
    {Limit::kShardBacklog, "shard_backlog",
     "too many calls are waiting for an unavailable shard; rejecting a call"},
    {Limit::kOverload, "overload", "pool is overloaded; rejecting a call"},
    {Limit::kRouteRate, "route_rate", "client exceeded the rate limit of a route"},
    {Limit::kLockWithdrawals, "lock_withdrawals",
     "too many abandoned locks; leaving a key to expire"},
};
static_assert(std::size(kLimits) == static_cast<size_t>(Limit::kLockWithdrawals) + 1);
static_assert(std::ranges::is_sorted(kLimits, {}, &LimitInfo::limit));

inline constexpr Limit kFirstBalancerLimit = Limit::kWindowMemory;

using LimitCounts = std::array<uint64_t, std::size(kLimits)>;  // Indexed by Limit.

}  // namespace synod

#endif  // SYNOD_COMMON_LOG_LIMITS_H_
