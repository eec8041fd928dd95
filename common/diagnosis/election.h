// Describes the record of an election in words, for synodctl and the balancer's timeline. The
// results contain member names as the nodes reported them.
//
// Thread safety: the functions are pure.
#ifndef SYNOD_COMMON_DIAGNOSIS_ELECTION_H_
#define SYNOD_COMMON_DIAGNOSIS_ELECTION_H_

#include <cstdint>
#include <string>

#include "synod/cluster/v1/cluster.pb.h"

namespace synod::diagnosis {

std::string FormatStepTime(int64_t time_us);                 // Such as "1.250 ms".
std::string FormatSlotRange(uint64_t first, uint64_t last);  // Such as "7" or "7-9".

// Returns sentences that say why the election began, and what the record leaves out.
std::string DescribeCause(const cluster::v1::Election& election);

// These functions return a phrase that explains a step, or why slots were recovered as they were.
std::string DescribeStep(const cluster::v1::Election& election,
                         const cluster::v1::Election::Step& step);
std::string DescribeSlots(const cluster::v1::Election::Slots& slots);

// Returns one paragraph with the cause, the replies to Prepare and the recovered slots.
std::string SummarizeElection(const cluster::v1::Election& election);

}  // namespace synod::diagnosis

#endif  // SYNOD_COMMON_DIAGNOSIS_ELECTION_H_
