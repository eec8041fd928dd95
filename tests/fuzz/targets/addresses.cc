// Fuzzes the parsers for the addresses that operators and peers supply. Every accepted address must
// round-trip through its string form.
#include "absl/strings/str_cat.h"
#include "balancer/control/core/settings.h"
#include "common/base/check.h"
#include "common/net/url.h"
#include "tests/fuzz/target.h"

namespace synod::fuzz {
namespace addresses {

void Run(absl::string_view input) {
  if (const auto address = ParseHostPort(input); address.ok()) {
    const auto reparsed = ParseHostPort(address->ToString());
    SYNOD_CHECK(reparsed.ok() && *reparsed == *address) << address->ToString();
  }
  if (const auto url = ParseUrl(input); url.ok()) {
    const auto reparsed = ParseUrl(url->ToString());
    SYNOD_CHECK(reparsed.ok() && *reparsed == *url) << url->ToString();
  }
  if (const auto url = ParseServerUrl(input); url.ok()) {
    const auto reparsed = ParseServerUrl(url->ToString());
    SYNOD_CHECK(reparsed.ok() && *reparsed == *url) << url->ToString();
  }
  if (const auto urls = ParseUrlList(input); urls.ok()) SYNOD_CHECK(!urls->empty());
  if (const auto members = ParseCluster(input); members.ok()) {
    std::string text;
    for (const ClusterMember& member : *members) {
      for (const Url& url : member.peer_urls) {
        absl::StrAppend(&text, text.empty() ? "" : ",", member.name, "=", url.ToString());
      }
    }
    const auto reparsed = ParseCluster(text);
    SYNOD_CHECK(reparsed.ok() && *reparsed == *members) << text;
  }
  if (const auto seeds = balancer::ParseSeeds(input); seeds.ok()) {
    SYNOD_CHECK(seeds->Source().empty() != seeds->addresses.empty());
  }
}

std::vector<std::string> Seeds() {
  return {
      "localhost:2379",
      "[fe80::1%eth0]:1",
      "https://n1.synod:2380",
      "http://127.0.0.1:1,http://[::1]:65535",
      "n1=http://a:1,n2=https://b:2,n1=http://c:3",
      "unixs:///run/synod.sock",
      "dns:///nodes.synod:2379",
      "a:1, b:2",
  };
}

}  // namespace addresses

const Target kAddresses{"addresses", addresses::Run, addresses::Seeds};

}  // namespace synod::fuzz
