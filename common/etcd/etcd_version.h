// The etcd version whose API Synod implements. Some clients check this version. For example,
// Kubernetes requires 3.5.13 or later.
#ifndef SYNOD_COMMON_ETCD_ETCD_VERSION_H_
#define SYNOD_COMMON_ETCD_ETCD_VERSION_H_

namespace synod {

inline constexpr char kEtcdVersion[] = "3.7.0";
inline constexpr int kEtcdMajor = 3;
inline constexpr int kEtcdMinor = 7;

}  // namespace synod

#endif  // SYNOD_COMMON_ETCD_ETCD_VERSION_H_
