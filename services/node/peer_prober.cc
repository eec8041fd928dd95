#include "services/node/peer_prober.h"

#include <algorithm>
#include <functional>
#include <string>
#include <utility>

#include "common/base/version.h"
#include "synod/paxos/v1/peer.pb.h"

namespace synod::node {

PeerProber::PeerProber(peers::PeerTransport* transport, prometheus::Registry& registry,
                       const Clock* clock)
    : transport_(transport),
      clock_(clock),
      round_trips_(prometheus::BuildHistogram()
                       .Name("etcd_network_peer_round_trip_time_seconds")
                       .Help("Round-trip time to a peer, by member ID")
                       .Register(registry)),
      clock_offsets_(prometheus::BuildGauge()
                         .Name("synod_peer_clock_offset_seconds")
                         .Help("How far a peer's clock is ahead of this member's, by member ID")
                         .Register(registry)) {}

std::map<NodeId, PeerSample> PeerProber::Poll(const cluster::NodeStatus& status) {
  const absl::MutexLock lock(&mutex_);
  const MonotonicTime now = clock_->Monotonic();
  std::map<NodeId, PeerSample> samples;
  for (const cluster::Member& member : status.members) {
    if (member.id == status.self) continue;
    Peer& peer = FindOrAdd(member.id);
    const bool is_connected = member.supported_versions.is_known();
    if (!is_connected) peer.sample = {};
    PeerSample& sample = samples[member.id] = peer.sample;
    sample.is_connected = is_connected;
    peer.clock_offset_seconds->Set(absl::ToDoubleSeconds(sample.clock_offset));
    if (!is_connected) continue;
    if (peer.send_time) {
      sample.round_trip = std::max(sample.round_trip, now - *peer.send_time);
      continue;
    }
    peer.send_time = now;
    paxos::v1::Request request;
    request.mutable_probe();
    transport_->Call(member.id, std::move(request),
                     std::bind_front(&PeerProber::OnResponse, this, member.id));
  }
  std::erase_if(peers_, [&](const auto& entry) {
    if (samples.contains(entry.first)) return false;
    round_trips_.Remove(entry.second.round_trip_seconds);
    clock_offsets_.Remove(entry.second.clock_offset_seconds);
    return true;
  });
  return samples;
}

PeerProber::Peer& PeerProber::FindOrAdd(NodeId id) {
  const auto [entry, is_new] = peers_.try_emplace(id);
  if (is_new) {
    prometheus::Histogram::BucketBoundaries bounds;  // The same buckets as in etcd.
    for (int i = 0; i < 16; ++i) bounds.push_back(0.0001 * (1 << i));
    const std::string label = HexId(id);
    entry->second.round_trip_seconds = &round_trips_.Add({{"To", label}}, bounds);
    entry->second.clock_offset_seconds = &clock_offsets_.Add({{"peer", label}});
  }
  return entry->second;
}

void PeerProber::OnResponse(NodeId id, const absl::StatusOr<paxos::v1::Response>& response) {
  const absl::MutexLock lock(&mutex_);
  const auto entry = peers_.find(id);
  if (entry == peers_.end() || !entry->second.send_time) return;
  Peer& peer = entry->second;
  const absl::Duration round_trip = clock_->Monotonic() - *std::exchange(peer.send_time, {});
  // An earlier release rejects the request, which still measures the round trip.
  if (!response.ok() && !absl::IsUnimplemented(response.status())) return;
  peer.sample = {.round_trip = round_trip, .runs_other_build = true};
  peer.round_trip_seconds->Observe(absl::ToDoubleSeconds(round_trip));
  if (!response.ok()) return;
  const paxos::v1::ProbeResponse& probe = response->probe();
  peer.sample.chosen = Slot(probe.chosen_slot());
  peer.sample.runs_other_build = probe.build() != BuildDescription();
  // Cristian's algorithm assumes that the peer read its clock halfway through the round trip.
  peer.sample.clock_offset =
      absl::FromUnixMicros(probe.unix_time_us()) - (clock_->Wall() - round_trip / 2);
}

}  // namespace synod::node
