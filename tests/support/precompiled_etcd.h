// The precompiled header for tests that call the etcd API through generated stubs.
#ifndef SYNOD_TESTS_SUPPORT_PRECOMPILED_ETCD_H_
#define SYNOD_TESTS_SUPPORT_PRECOMPILED_ETCD_H_

#include "etcd/auth.grpc.pb.h"
#include "etcd/cluster.grpc.pb.h"
#include "etcd/kv.grpc.pb.h"
#include "etcd/lease.grpc.pb.h"
#include "etcd/maintenance.grpc.pb.h"
#include "etcd/watch.grpc.pb.h"
#include "tests/support/precompiled.h"

#endif  // SYNOD_TESTS_SUPPORT_PRECOMPILED_ETCD_H_
