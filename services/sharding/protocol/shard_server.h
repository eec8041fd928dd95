// Serves the calls of protos/synod/sharding/v1/shard.proto that concern only this shard. Except
// for Identify, every response reflects a linearizable read or a committed command.
//
// Not thread-safe. Runs on LocalShard::tasks.
#ifndef SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_SERVER_H_
#define SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_SERVER_H_

#include <string>
#include <vector>

#include "services/sharding/protocol/call_batcher.h"

namespace synod::sharding {

// Returns the URLs at which other shards can reach `members`. These are only the https URLs of a
// member that has any.
std::vector<std::string> ShardUrlsOf(absl::Span<const cluster::Member> members);

class ShardServer {
 public:
  using Done = ShardCallback<shardpb::Response>;

  // The arguments must outlive the server.
  ShardServer(LocalShard* local, ShardCaller* caller);

  // Executes `request`. Fails with Unavailable if another member might succeed, and with OutOfRange
  // if an imported page does not fit. Precondition: the caller may make the request.
  void Serve(const shardpb::Request& request, MonotonicTime deadline, Done done);

  // See Sharding::RaiseRevision().
  void RaiseRevision(kv::Revision revision, MonotonicTime deadline, StatusCallback done);
  // Commits that this shard writes at or above `revision` without the root.
  void RecordIsolation(kv::Revision revision, MonotonicTime deadline, StatusCallback done);

 private:
  void CommitRevision(const std::vector<kv::Revision>& revisions, ShardCallback<bool> done);
  void CommitIsolation(const std::vector<kv::Revision>& revisions, ShardCallback<bool> done);
  void ServeAfterRead(const ShardView& view, const shardpb::Request& request,
                      MonotonicTime deadline, Done done);
  // Fails with FailedPrecondition if the page needs a lost value.
  void Export(const shardpb::ExportRequest& request, Done done);
  absl::StatusOr<shardpb::Response> Identify(bool lists_urls) const;
  void Join(const shardpb::Join& join, MonotonicTime deadline, Done done);
  void CommitAndReport(const shardpb::Command& command, MonotonicTime deadline, Done done);
  absl::StatusOr<shardpb::Response> ReportStatus();
  // Erases one bounded part of a copy. The coordinator repeats the call until nothing is left.
  void Purge(const shardpb::PurgeRequest& request, MonotonicTime deadline, Done done);
  void FenceAndEndLeases(const shardpb::EndLeasesRequest& request, MonotonicTime deadline,
                         Done done);
  void CheckLeaseAccess(const ShardView& view, const shardpb::LeaseAccessRequest& request,
                        Done done);
  // Deletes the grants' keys, repeating the commands until only frozen keys remain.
  void EndLeases(const shardpb::EndLeasesRequest& request, MonotonicTime deadline, Done done);

  LocalShard& local_;
  ShardCaller& caller_;
  CallBatcher<kv::Revision, bool> raises_;
  CallBatcher<kv::Revision, bool> isolations_;
  // The size is cached, because Backend::Size() is too expensive for every sync.
  uint64_t db_size_bytes_ = 0;
  MonotonicTime db_size_expiry_;
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_SERVER_H_
