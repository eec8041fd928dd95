// UnaryCall adds typed request and response messages to Call (see call.h).
//
// Thread safety: same as Call.
#ifndef SYNOD_SERVICES_API_CALL_UNARY_CALL_H_
#define SYNOD_SERVICES_API_CALL_UNARY_CALL_H_

#include <string>
#include <utility>

#include "common/etcd/methods.h"
#include "common/grpc/message_reader.h"
#include "common/grpc/server_call.h"
#include "services/api/call/call.h"
#include "services/api/core/environment.h"
#include "services/kv/model/types.h"

namespace synod::api {

// A call with typed request and response messages. `Base` must be Call or a subclass of it.
template <class RequestMessage, class ResponseMessage, class Base = Call>
class UnaryCall : public Base {
 public:
  using Base::Base;

 protected:
  // Fills in the response header and sends the response.
  void Reply(kv::Revision revision) {
    this->FillHeader(revision, response_.mutable_header());
    if (this->ReserveResponseMemory(encoded_fields_.size() + response_.ByteSizeLong())) {
      return this->Complete(revision);
    }
    DropResponse();
    this->OnResponseDropped();
  }
  // Frees the response. Uses Swap() because Clear() would retain the memory.
  void DropResponse() {
    ResponseMessage().Swap(&response_);
    std::string(kGrpcPrefixBytes, '\0').swap(encoded_fields_);
  }

  RequestMessage request_;
  ResponseMessage response_;
  // Response fields that are already encoded. They are sent before `response_` (see GrpcFrame).
  std::string encoded_fields_ = std::string(kGrpcPrefixBytes, '\0');

 private:
  google::protobuf::Message& request_message() final { return request_; }
  std::string TakeResponse() final {
    ResponseMessage response;
    response.Swap(&response_);
    return GrpcFrame(response, std::move(encoded_fields_));
  }
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_UNARY_CALL_H_
