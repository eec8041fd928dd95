// The metadata with which a node tells a balancer that a Lock or Campaign call has joined the
// queue. If that node dies, the balancer can then delete the call's key by itself.
#ifndef SYNOD_COMMON_ETCD_QUEUE_ENTRY_H_
#define SYNOD_COMMON_ETCD_QUEUE_ENTRY_H_

#include <cstddef>

namespace synod::etcd {

// Sent in the response headers of a call that belongs to a session, as soon as the attempt has
// written its key. The value is an mvccpb.KeyValue in base64. It holds the key, the revisions and
// the version that resulted from that write.
inline constexpr char kQueueEntryKey[] = "synod-queue-entry-bin";

// Set by a balancer on the attempts that follow such a report. The node then confirms that there is
// a quorum before it writes the key again. A write that was proposed during an outage could be
// applied after the call has ended, and the balancer would never learn its revision.
inline constexpr char kAlreadyQueuedKey[] = "synod-already-queued";

// Longer keys are not reported, because the size of the headers is limited.
inline constexpr size_t kMaxQueueEntryKeyBytes = 4 << 10;

}  // namespace synod::etcd

#endif  // SYNOD_COMMON_ETCD_QUEUE_ENTRY_H_
