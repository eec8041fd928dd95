// The client-visible history of a run. It records every operation with its send and completion
// times.
#ifndef SYNOD_TESTS_SIM_CHECKS_HISTORY_H_
#define SYNOD_TESTS_SIM_CHECKS_HISTORY_H_

#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "common/base/ids.h"
#include "common/base/monotonic_time.h"
#include "services/paxos/value.h"
#include "services/replication/group/requests/outcome.h"
#include "services/store/kv/model/types.h"

namespace synod::sim {

enum class Outcome {
  kOk,
  kRejected,   // The operation was definitely not executed.
  kAmbiguous,  // The operation may have executed or may execute later.
};

struct WriteReply {
  Outcome outcome = Outcome::kAmbiguous;
  kv::Result result;                               // Set only for kOk.
  group::Failure failure = group::Failure::kNone;  // Set if the node's group failed the request.
};

struct ReadReply {
  Outcome outcome = Outcome::kAmbiguous;
  kv::RangeResponse response;          // Set only if `outcome` is kOk and `error` is kNone.
  kv::Revision revision = 0;           // Revision of the store that served the read.
  kv::Error error = kv::Error::kNone;  // Set for a compacted or future revision.
  group::Failure failure = group::Failure::kNone;  // Set if the node's group failed the request.
};

struct WriteOperation {
  kv::Request request;
  paxos::CommandId command;                 // Unset if the write was rejected before it got an ID.
  std::vector<paxos::CommandId> retries{};  // Command IDs of later attempts.
  WriteReply reply;
  std::string request_id{};  // Set if the client may retry the write.
};

struct ReadOperation {
  kv::RangeRequest request;
  ReadReply reply;
  kv::Revision min_revision = 0;  // Lowest acceptable revision, or zero for no minimum.
};

struct Operation {
  int client = 0;
  NodeId node;
  MonotonicTime send_time;
  MonotonicTime completion_time = MonotonicTime::InfiniteFuture();
  std::variant<WriteOperation, ReadOperation> body;
};

using History = std::vector<Operation>;

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CHECKS_HISTORY_H_
