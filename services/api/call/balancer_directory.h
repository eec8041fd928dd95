// The balancers that currently follow this node's view.
//
// A client with auto-sync replaces its endpoints with the URLs in the member list. If that list
// named only the balancer that has forwarded the call, the client would lose its other balancers.
//
// Thread safety: thread-safe.
#ifndef SYNOD_SERVICES_API_CALL_BALANCER_DIRECTORY_H_
#define SYNOD_SERVICES_API_CALL_BALANCER_DIRECTORY_H_

#include <map>
#include <set>
#include <string>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/net/url.h"

namespace synod::api {

class BalancerDirectory {
 public:
  struct Balancer {
    bool operator==(const Balancer&) const = default;

    Url listen_url;           // Its host may be a wildcard address.
    std::string source_host;  // The IP address from which the balancer connects to this node.
  };

  // `stream` identifies the entry, and is never dereferenced.
  void Add(const void* stream, Balancer balancer);
  void Remove(const void* stream);

  // Returns the URLs of the balancers other than `caller`, for a client that reaches `caller` at
  // `client_url`. Omits the balancers that have another scheme or are local to another machine.
  std::set<std::string> OtherUrls(const Balancer& caller, const Url& client_url) const;

  // The balancers that are serving, and must therefore have reported which shared settings they
  // have applied.
  using NameAndHost = std::pair<std::string, std::string>;
  void AddUnconfirmed(const void* stream, NameAndHost balancer);
  void RemoveUnconfirmed(const void* stream);
  std::set<NameAndHost> ListUnconfirmed() const;

 private:
  mutable absl::Mutex mutex_;
  std::map<const void*, Balancer> balancers_ ABSL_GUARDED_BY(mutex_);
  std::map<const void*, NameAndHost> unconfirmed_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_BALANCER_DIRECTORY_H_
