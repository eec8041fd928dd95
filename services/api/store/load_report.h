// Computes the response to a LoadRequest from the samples of members and from other responses.
//
// Prefixes form a tree whose levels end at slashes, and a prefix includes the load of the levels
// below it. The entries of all dimensions can therefore be merged by adding up equal names.
//
// Thread safety: not thread-safe.
#ifndef SYNOD_SERVICES_API_STORE_LOAD_REPORT_H_
#define SYNOD_SERVICES_API_STORE_LOAD_REPORT_H_

#include <string>
#include <vector>

#include "absl/container/node_hash_map.h"
#include "services/api/telemetry/load_sketch.h"
#include "synod/store/v1/store.pb.h"

namespace synod::api {

class LoadReport {
 public:
  static constexpr uint32_t kMaxEntries = 500;

  // Applies the defaults and the limits of the numbers in `request`.
  explicit LoadReport(store::v1::LoadRequest request);

  // Adds the load of one member in the window that ends at `now`.
  void Add(const LoadSketch& sketch, MonotonicTime now);
  // Adds the rates of a response to the same request, whose limit may differ.
  void Add(const store::v1::LoadResponse& part);

  // Returns the response without `missing` and `shards`.
  store::v1::LoadResponse Finish() &&;

 private:
  using Entry = store::v1::LoadResponse::Entry;

  // Returns the names of the entries that include `name`, from the top level down.
  std::vector<absl::string_view> PathTo(absl::string_view name) const;
  void AddSample(const LoadSketch::Sample& sample, double per_second);
  Entry& EntryFor(absl::string_view name);
  // Returns all entries that are worth listing, the most important first.
  std::vector<Entry*> Rank();
  void CombineMinorProxiedClients();

  store::v1::LoadRequest request_;
  absl::node_hash_map<std::string, Entry> entries_;
  Entry total_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_STORE_LOAD_REPORT_H_
