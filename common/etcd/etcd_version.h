// The etcd release whose API is served; clients parse it (Kubernetes wants 3.5.13 or later).
#ifndef SYNOD_COMMON_ETCD_ETCD_VERSION_H_
#define SYNOD_COMMON_ETCD_ETCD_VERSION_H_

#include "absl/strings/str_cat.h"
#include "common/http/server/endpoints.h"

namespace synod {

inline constexpr char kEtcdVersion[] = "3.7.0";
inline constexpr int kEtcdMajor = 3;
inline constexpr int kEtcdMinor = 7;

// /version, as etcd has it.
inline HttpResponse MakeVersionResponse() {
  return {.content_type = "application/json",
          .body = absl::StrCat("{\"etcdserver\":\"", kEtcdVersion, "\",\"etcdcluster\":\"",
                               kEtcdVersion, "\"}")};
}

}  // namespace synod

#endif  // SYNOD_COMMON_ETCD_ETCD_VERSION_H_
