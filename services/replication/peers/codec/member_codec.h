// Encoding and decoding of membership changes for the peer protocol (synod/paxos/v1/peer.proto).
//
// Thread safety: all functions are pure.
#ifndef SYNOD_SERVICES_REPLICATION_PEERS_CODEC_MEMBER_CODEC_H_
#define SYNOD_SERVICES_REPLICATION_PEERS_CODEC_MEMBER_CODEC_H_

#include "absl/status/statusor.h"
#include "services/replication/interface/member_change.h"
#include "synod/cluster/v1/cluster.pb.h"
#include "synod/paxos/v1/peer.pb.h"

namespace synod::peers {

void EncodeMember(const cluster::Member& member, cluster::v1::Member& out);
cluster::Member DecodeMember(const cluster::v1::Member& in);

void EncodeMemberChange(const cluster::MemberChange& change, paxos::v1::ChangeMembersRequest& out);

// Returns InvalidArgument if the change is missing, is of an unknown kind or has invalid peer URLs.
absl::StatusOr<cluster::MemberChange> DecodeMemberChange(const paxos::v1::ChangeMembersRequest& in);

void EncodeMemberOutcome(const cluster::MemberOutcome& outcome,
                         paxos::v1::ChangeMembersResponse& out);

// If the failure or rejection code is not recognized, returns Failure::kTimeout, which means that
// the change may or may not have been applied.
cluster::MemberOutcome DecodeMemberOutcome(const paxos::v1::ChangeMembersResponse& in);

void EncodeJoinMember(const cluster::JoinMember& member, paxos::v1::JoinMember& out);
// Returns InvalidArgument if the ID, the name or the peer URLs are invalid.
absl::StatusOr<cluster::JoinMember> DecodeJoinMember(const paxos::v1::JoinMember& in);

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_REPLICATION_PEERS_CODEC_MEMBER_CODEC_H_
