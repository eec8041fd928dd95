#include "services/replication/peers/peer_service.h"

#include <algorithm>
#include <cstdint>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/clock.h"
#include "common/base/status_macros.h"
#include "common/base/version.h"
#include "services/replication/peers/codec/member_codec.h"

namespace synod::peers {
namespace {

// Limits on queued and running requests, across all peers.
constexpr size_t kMaxSnapshotRequests = 128;
constexpr size_t kMaxHashRequests = 2;
constexpr size_t kMaxLoadRequests = 64;
constexpr size_t kMaxValueRequests = 64;

// Upper limit on the timeout that a peer may request. A peer that forwards a client request also
// forwards its timeout, so this limit must exceed the longest possible client timeout.
constexpr uint64_t kMaxTimeoutMs = 300'000;

absl::Duration TimeoutOf(const paxos::v1::Request& request) {
  return absl::Milliseconds(std::min(request.timeout_ms(), kMaxTimeoutMs));
}

paxos::v1::Response MakeProbeResponse(const PeerTransportOptions& options) {
  paxos::v1::Response response;
  paxos::v1::ProbeResponse& probe = *response.mutable_probe();
  probe.set_unix_time_us(absl::ToUnixMicros(SystemClock().Wall()));
  probe.set_cluster_time_us(options.cluster_time_us());
  probe.set_chosen_slot(options.chosen_slot().value());
  probe.set_stall_ms(static_cast<uint64_t>(absl::ToInt64Milliseconds(options.state_stall())));
  probe.set_is_damaged(options.is_damaged());
  probe.set_can_serve(options.can_serve());
  probe.set_has_dropped_out(options.has_dropped_out());
  probe.set_chosen_bytes(options.chosen_bytes());
  const auto [applied, digest] = options.log_digest();
  probe.set_applied_slot(applied.value());
  probe.set_latest_digest(digest.latest);
  probe.set_interval_start_digest(digest.interval_start);
  for (const NodeId member : options.diverged_members()) probe.add_diverged_members(member.value());
  probe.set_build(BuildDescription());
  return response;
}

paxos::v1::Response MakeElectionResponse(const PeerTransportOptions& options) {
  paxos::v1::Response response;
  *response.mutable_election() = options.last_election();
  return response;
}

}  // namespace

PeerService::PeerService(const PeerTransportOptions& options)
    : options_(options),
      snapshot_pool_("peer-snapshot", /*max_threads=*/1, kMaxSnapshotRequests),
      hash_pool_("peer-hash", /*max_threads=*/1, kMaxHashRequests),
      load_pool_("peer-load", /*max_threads=*/1, kMaxLoadRequests),
      value_pool_("peer-value", /*max_threads=*/1, kMaxValueRequests) {}

void PeerService::Serve(const std::shared_ptr<IncomingCall>& call) {
  switch (call->request.body_case()) {
    case paxos::v1::Request::kChangeMembers:
      return ChangeMembers(*call);
    case paxos::v1::Request::kQueryLeases:
      return QueryLeases(*call);
    case paxos::v1::Request::kSlotTimes:
      return call->respond(FindSlotTimes(*call));
    case paxos::v1::Request::kElection:
      return call->respond(MakeElectionResponse(options_));
    case paxos::v1::Request::kHashStore:
      return RunOnPool(hash_pool_, &PeerService::HashStore, call);
    case paxos::v1::Request::kLoad:
      return RunOnPool(load_pool_, &PeerService::ReportLoad, call);
    case paxos::v1::Request::kCopyValue:
      return RunOnPool(value_pool_, &PeerService::CopyValue, call);
    case paxos::v1::Request::kOpenSnapshot:
      return RunOnPool(snapshot_pool_, &PeerService::OpenSnapshot, call);
    case paxos::v1::Request::kReadSnapshot:
      return RunOnPool(snapshot_pool_, &PeerService::ReadSnapshot, call);
    case paxos::v1::Request::kCloseSnapshot:
      return RunOnPool(snapshot_pool_, &PeerService::CloseSnapshot, call);
    case paxos::v1::Request::kProbe:
      return call->respond(MakeProbeResponse(options_));
    case paxos::v1::Request::BODY_NOT_SET:
      break;
  }
  call->respond(absl::UnimplementedError("the request is empty or of an unknown kind"));
}

void PeerService::ChangeMembers(const IncomingCall& call) const {
  auto change = DecodeMemberChange(call.request.change_members());
  if (!change.ok()) return call.respond(change.status());
  const auto done = [respond = call.respond](const cluster::MemberOutcome& outcome) {
    paxos::v1::Response response;
    EncodeMemberOutcome(outcome, *response.mutable_change_members());
    respond(std::move(response));
  };
  if (!options_.change_members(*std::move(change), TimeoutOf(call.request), done)) {
    call.respond(absl::FailedPreconditionError("this node is not the leader"));
  }
}

void PeerService::QueryLeases(const IncomingCall& call) const {
  const auto& encoded_queries = call.request.query_leases().queries();
  if (static_cast<size_t>(encoded_queries.size()) > kMaxLeaseQueries) {
    return call.respond(
        absl::InvalidArgumentError(absl::StrCat("the request contains ", encoded_queries.size(),
                                                " leases; the limit is ", kMaxLeaseQueries)));
  }
  std::vector<cluster::LeaseQuery> queries;
  for (const paxos::v1::LeaseQuery& query : encoded_queries) {
    queries.push_back({static_cast<int64_t>(query.id()), query.renew(), query.grant_id()});
  }
  const auto done = [respond = call.respond](const std::vector<cluster::LeaseResult>& results) {
    paxos::v1::Response response;
    for (const cluster::LeaseResult& result : results) {
      paxos::v1::LeaseResult& out = *response.mutable_query_leases()->add_results();
      out.set_kind(static_cast<uint32_t>(result.kind));
      out.set_ttl_seconds(static_cast<uint64_t>(result.ttl_seconds));
    }
    respond(std::move(response));
  };
  options_.query_leases(std::move(queries), TimeoutOf(call.request), done);
}

PeerService::Result PeerService::FindSlotTimes(const IncomingCall& call) const {
  const auto times = options_.slot_times(Slot(call.request.slot_times().slot()));
  if (!times) return absl::NotFoundError("the member has no timing for the slot");
  const auto offset_us = [&](MonotonicTime time) {
    return absl::ToInt64Microseconds(time - times->proposed);
  };
  paxos::v1::Response response;
  paxos::v1::SlotTimesResponse& out = *response.mutable_slot_times();
  out.mutable_ballot()->set_round(times->ballot.round);
  out.mutable_ballot()->set_node(times->ballot.node.value());
  if (times->synced) out.set_synced_us(offset_us(*times->synced));
  if (times->chosen) out.set_chosen_us(offset_us(*times->chosen));
  for (const auto& [acceptor, time] : times->votes) {
    paxos::v1::SlotTimesResponse::Vote& vote = *out.add_votes();
    vote.set_acceptor(acceptor.value());
    vote.set_time_us(offset_us(time));
  }
  return response;
}

void PeerService::RunOnPool(WorkPool& pool, BlockingMethod method,
                            const std::shared_ptr<IncomingCall>& call) {
  if (!pool.Post([this, method, call] { call->respond((this->*method)(*call)); })) {
    call->respond(absl::ResourceExhaustedError("too many requests of this kind are in progress"));
  }
}

PeerService::Result PeerService::HashStore(const IncomingCall& call) const {
  const paxos::v1::HashStoreRequest& request = call.request.hash_store();
  if (request.hash_version() != kv::kHashVersion) {
    return absl::FailedPreconditionError(absl::StrCat(
        "hash format mismatch: requested version ", request.hash_version(),
        ", this node uses version ", kv::kHashVersion, "; run the same release on all nodes"));
  }
  ASSIGN_OR_RETURN(const auto hash,
                   options_.hash_store(request.revision(), [&] { return call.canceled.load(); }));
  paxos::v1::Response response;
  paxos::v1::HashStoreResponse& out = *response.mutable_hash_store();
  out.set_hash(hash.hash);
  out.set_map_version(hash.map_version);
  out.set_compact_revision(hash.compact_revision);
  out.set_omitted_count(hash.omitted.count);
  out.set_omitted_digest(hash.omitted.digest);
  out.set_first_omitted_key(hash.omitted.first_key);
  return response;
}

PeerService::Result PeerService::ReportLoad(const IncomingCall& call) const {
  if (call.canceled.load()) return absl::CancelledError();
  paxos::v1::Response response;
  *response.mutable_load() = options_.report_load(call.request.load());
  return response;
}

PeerService::Result PeerService::CopyValue(const IncomingCall& call) const {
  if (call.canceled.load()) return absl::CancelledError();
  const paxos::v1::CopyValueRequest& request = call.request.copy_value();
  ASSIGN_OR_RETURN(
      cluster::ValueCopy copy,
      options_.copy_value({request.key(), {request.revision(), request.sub_revision()}}));
  paxos::v1::Response response;
  paxos::v1::CopyValueResponse& out = *response.mutable_copy_value();
  if (copy.value) out.set_value(*std::move(copy.value));
  out.set_applied_slot(copy.applied.value());
  out.set_is_state_damaged(copy.is_state_damaged);
  out.set_is_verified(copy.is_verified);
  return response;
}

PeerService::Result PeerService::OpenSnapshot(const IncomingCall& call) const {
  call.snapshot_cursor->source.reset();
  if (call.canceled.load()) return absl::CancelledError();
  const paxos::v1::OpenSnapshotRequest& request = call.request.open_snapshot();
  ASSIGN_OR_RETURN(const auto open_result,
                   options_.open_snapshot(Slot(request.min_slot()), request.snapshot_id()));
  const group::SnapshotSource& source = *open_result;
  if (request.file() > source.file_count() ||
      (request.file() < source.file_count() &&
       request.offset() > source.FileBytes(request.file()))) {
    return absl::OutOfRangeError("the position is beyond the end of the snapshot");
  }
  *call.snapshot_cursor = {open_result, {request.snapshot_id(), request.file(), request.offset()}};
  paxos::v1::Response response;
  response.set_snapshot_descriptor(source.descriptor());
  return response;
}

PeerService::Result PeerService::ReadSnapshot(const IncomingCall& call) const {
  auto& [source, next] = *call.snapshot_cursor;
  if (call.canceled.load()) return absl::CancelledError();
  // The source is null if an earlier read failed, or if the peer opened the snapshot on a
  // connection that has since been replaced.
  if (source == nullptr) return absl::UnavailableError("no snapshot transfer is in progress");
  absl::StatusOr<group::SnapshotChunk> chunk = source->ReadNext(next);
  if (!chunk.ok()) {
    source.reset();
    return chunk.status();
  }
  paxos::v1::Response response;
  paxos::v1::SnapshotChunk& encoded_chunk = *response.mutable_snapshot_chunk();
  encoded_chunk.set_file(chunk->file);
  encoded_chunk.set_offset(chunk->offset);
  encoded_chunk.set_data(std::move(chunk->data));
  return response;
}

PeerService::Result PeerService::CloseSnapshot(const IncomingCall& call) const {
  call.snapshot_cursor->source.reset();
  return paxos::v1::Response();
}

}  // namespace synod::peers
