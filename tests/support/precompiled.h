// The headers that most tests include. The build precompiles this file and includes it in
// every test source file. Source files must still include the headers that they use.
#ifndef SYNOD_TESTS_SUPPORT_PRECOMPILED_H_
#define SYNOD_TESTS_SUPPORT_PRECOMPILED_H_

#include <gmock/gmock.h>
#include <grpcpp/grpcpp.h>
#include <gtest/gtest.h>

#include "cmake/precompiled.h"
#include "etcd/auth.grpc.pb.h"
#include "etcd/cluster.grpc.pb.h"
#include "etcd/kv.grpc.pb.h"
#include "etcd/lease.grpc.pb.h"
#include "etcd/maintenance.grpc.pb.h"
#include "etcd/watch.grpc.pb.h"

#endif  // SYNOD_TESTS_SUPPORT_PRECOMPILED_H_
