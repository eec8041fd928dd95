// Reads the responses of one watcher.
//
// Thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLIENT_WATCH_READER_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLIENT_WATCH_READER_H_

#include <grpcpp/grpcpp.h>

#include <memory>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "etcd/watch.pb.h"
#include "services/tools/ctl/client/session.h"

namespace synod::ctl {

// Creates the watcher on a new stream, and passes each response to `receive`. Returns OK when that
// returns false or the server has canceled the watcher, and an error if the stream ends earlier.
// `context` must be new. Another thread may use it to cancel the stream.
absl::Status ReadWatch(const Session& session, const std::shared_ptr<grpc::Channel>& channel,
                       grpc::ClientContext& context, const etcdserverpb::WatchCreateRequest& watch,
                       absl::FunctionRef<bool(etcdserverpb::WatchResponse&)> receive);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLIENT_WATCH_READER_H_
