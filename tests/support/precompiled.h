// Library headers that most tests include. The build precompiles this file and includes it in
// every test source file. Source files must still include the headers that they use.
#ifndef SYNOD_TESTS_SUPPORT_PRECOMPILED_H_
#define SYNOD_TESTS_SUPPORT_PRECOMPILED_H_

#include <gmock/gmock.h>
#include <google/protobuf/generated_message_reflection.h>
#include <google/protobuf/message.h>
#include <grpcpp/grpcpp.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <future>
#include <thread>
#include <variant>

#include "absl/container/btree_map.h"
#include "absl/container/flat_hash_map.h"
#include "absl/container/inlined_vector.h"
#include "absl/functional/any_invocable.h"
#include "absl/status/statusor.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "etcd/auth.grpc.pb.h"
#include "etcd/cluster.grpc.pb.h"
#include "etcd/kv.grpc.pb.h"
#include "etcd/lease.grpc.pb.h"
#include "etcd/maintenance.grpc.pb.h"
#include "etcd/watch.grpc.pb.h"

#endif  // SYNOD_TESTS_SUPPORT_PRECOMPILED_H_
