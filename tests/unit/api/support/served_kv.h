// Fixture that runs a TestNode behind a real server. Provides a KV stub and wrappers for the most
// common calls.
#ifndef SYNOD_TESTS_UNIT_API_SUPPORT_SERVED_KV_H_
#define SYNOD_TESTS_UNIT_API_SUPPORT_SERVED_KV_H_

#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "absl/strings/str_cat.h"
#include "etcd/kv.grpc.pb.h"
#include "tests/unit/api/support/node_with_server.h"

namespace synod::api {

// Returns "OK", or the status as "CODE message", where CODE is the numeric gRPC status code.
inline std::string Text(const grpc::Status& status) {
  return status.ok() ? "OK" : absl::StrCat(status.error_code(), " ", status.error_message());
}

class ServedKvFixture : public ::testing::Test {
 protected:
  static ClientServerOptions Options() {
    ClientServerOptions options;
    options.max_request_bytes = 100'000;
    return options;
  }

  grpc::Status Put(const std::string& key, const std::string& value,
                   etcdserverpb::PutResponse* response = nullptr) {
    etcdserverpb::PutRequest request;
    request.set_key(key);
    request.set_value(value);
    return Put(request, response);
  }
  grpc::Status Put(const etcdserverpb::PutRequest& request,
                   etcdserverpb::PutResponse* response = nullptr) {
    Context context;
    etcdserverpb::PutResponse unused;
    return kv->Put(&context, request, response == nullptr ? &unused : response);
  }
  grpc::Status Range(const etcdserverpb::RangeRequest& request,
                     etcdserverpb::RangeResponse* response = nullptr) {
    Context context;
    etcdserverpb::RangeResponse unused;
    return kv->Range(&context, request, response == nullptr ? &unused : response);
  }
  grpc::Status Txn(const etcdserverpb::TxnRequest& request,
                   etcdserverpb::TxnResponse* response = nullptr) {
    Context context;
    etcdserverpb::TxnResponse unused;
    return kv->Txn(&context, request, response == nullptr ? &unused : response);
  }
  static etcdserverpb::RangeRequest PointReadRequest(const std::string& key,
                                                     bool serializable = false) {
    etcdserverpb::RangeRequest request;
    request.set_key(key);
    request.set_serializable(serializable);
    return request;
  }

  NodeWithServer harness{Options()};
  std::unique_ptr<etcdserverpb::KV::Stub> kv = etcdserverpb::KV::NewStub(harness.channel);
};

}  // namespace synod::api

#endif  // SYNOD_TESTS_UNIT_API_SUPPORT_SERVED_KV_H_
