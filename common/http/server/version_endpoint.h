// The etcd-compatible /version endpoint, shared by nodes and balancers.
#ifndef SYNOD_COMMON_HTTP_SERVER_VERSION_ENDPOINT_H_
#define SYNOD_COMMON_HTTP_SERVER_VERSION_ENDPOINT_H_

#include "absl/strings/str_cat.h"
#include "common/etcd/etcd_version.h"
#include "common/http/server/endpoints.h"

namespace synod {

inline HttpResponse MakeVersionResponse() {
  return {.content_type = "application/json",
          .body = absl::StrCat("{\"etcdserver\":\"", kEtcdVersion, "\",\"etcdcluster\":\"",
                               kEtcdVersion, "\"}")};
}

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_VERSION_ENDPOINT_H_
