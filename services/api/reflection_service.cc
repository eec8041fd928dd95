#include "services/api/reflection_service.h"

#include <memory>
#include <set>
#include <string>
#include <utility>

#include "absl/strings/string_view.h"
#include "common/etcd/methods.h"
#include "google/protobuf/descriptor.h"
#include "google/protobuf/descriptor.pb.h"
#include "grpc/reflection/v1/reflection.pb.h"
#include "grpc/reflection/v1alpha/reflection.pb.h"

namespace synod::api {
namespace {

using google::protobuf::Descriptor;
using google::protobuf::DescriptorPool;
using google::protobuf::FieldDescriptor;
using google::protobuf::FileDescriptor;

// If a request arrives while the unsent responses exceed this size, the stream is closed.
constexpr size_t kMaxUnsentBytes = 64 << 10;
constexpr size_t kMaxRequestBytes = 4 << 10;  // A response may contain two copies of the request.

// A reflection stream. Responds to each request synchronously.
template <class Request, class Response>
class ReflectionStream final : public GrpcCall {
 public:
  ReflectionStream(const GrpcCallArgs& args, const GrpcMethods& methods)
      : GrpcCall(args), methods_(methods) {
    SetMaxMessageBytes(kMaxRequestBytes);
  }

 private:
  void OnMessage(absl::string_view bytes) override {
    if (finished_) return;
    if (!request_.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
      return End(absl::InvalidArgumentError("synod: the request cannot be parsed"));
    }
    if (unsent_size() > kMaxUnsentBytes) {
      return End(absl::ResourceExhaustedError(
          "reflection: too many unread responses; read them before sending more requests"));
    }
    response_.set_valid_host(request_.host());
    *response_.mutable_original_request() = request_;
    HandleRequest();
    Send(GrpcFrame(response_));
    // Clear() would retain the memory of unknown fields for the lifetime of the stream.
    Request().Swap(&request_);
    Response().Swap(&response_);
  }
  void OnHalfClose() override { End(absl::OkStatus()); }
  void OnCancel() override { End(absl::CancelledError()); }

  void End(const absl::Status& status) {
    if (!std::exchange(finished_, true)) Finish(status);
  }

  void HandleRequest() {
    switch (request_.message_request_case()) {
      case Request::kFileByFilename:
        return RespondWithFile(pool_->FindFileByName(request_.file_by_filename()));
      case Request::kFileContainingSymbol:
        return RespondWithFile(pool_->FindFileContainingSymbol(request_.file_containing_symbol()));
      case Request::kFileContainingExtension: {
        const auto& query = request_.file_containing_extension();
        const Descriptor* type = pool_->FindMessageTypeByName(query.containing_type());
        const FieldDescriptor* extension =
            type == nullptr ? nullptr
                            : pool_->FindExtensionByNumber(type, query.extension_number());
        return RespondWithFile(extension == nullptr ? nullptr : extension->file());
      }
      case Request::kAllExtensionNumbersOfType:
        return RespondWithExtensions(request_.all_extension_numbers_of_type());
      case Request::kListServices:
        return ListServices();
      case Request::MESSAGE_REQUEST_NOT_SET:
        break;
    }
    RespondWithError(absl::StatusCode::kInvalidArgument, "reflection: message_request is not set");
  }

  void ListServices() {
    std::set<absl::string_view> services;
    for (const auto& [path, method] : methods_) {  // "/package.Service/Method"
      services.insert(absl::string_view(path).substr(1, path.rfind('/') - 1));
    }
    for (absl::string_view service : services) {
      response_.mutable_list_services_response()->add_service()->set_name(std::string(service));
    }
  }

  void RespondWithFile(const FileDescriptor* file) {
    if (file == nullptr) {
      return RespondWithError(absl::StatusCode::kNotFound,
                              "reflection: no such file, symbol or extension");
    }
    AddFile(*file, /*is_requested=*/true);
  }

  // Adds `file` and its transitive imports to the response. Skips imports that were already sent on
  // this stream.
  void AddFile(const FileDescriptor& file, bool is_requested) {
    const bool is_new = sent_files_.insert(&file).second;
    if (!is_new && !is_requested) return;
    google::protobuf::FileDescriptorProto file_proto;
    file.CopyTo(&file_proto);
    response_.mutable_file_descriptor_response()->add_file_descriptor_proto(
        file_proto.SerializeAsString());
    for (int i = 0; i < file.dependency_count(); ++i) AddFile(*file.dependency(i), false);
  }

  void RespondWithExtensions(const std::string& name) {
    const Descriptor* type = pool_->FindMessageTypeByName(name);
    if (type == nullptr) {
      return RespondWithError(absl::StatusCode::kNotFound, "reflection: no such message type");
    }
    auto& numbers = *response_.mutable_all_extension_numbers_response();
    numbers.set_base_type_name(name);
    std::vector<const FieldDescriptor*> extensions;
    pool_->FindAllExtensions(type, &extensions);
    for (const FieldDescriptor* extension : extensions) {
      numbers.add_extension_number(extension->number());
    }
  }

  void RespondWithError(absl::StatusCode code, const char* message) {
    response_.mutable_error_response()->set_error_code(static_cast<int>(code));
    response_.mutable_error_response()->set_error_message(message);
  }

  const GrpcMethods& methods_;
  const DescriptorPool* const pool_ = DescriptorPool::generated_pool();
  Request request_;
  Response response_;
  bool finished_ = false;
  std::set<const FileDescriptor*> sent_files_;
};

template <class Request, class Response>
void RegisterReflectionMethod(absl::string_view path, GrpcMethods& methods) {
  methods[path] = [&methods](const GrpcCallArgs& args) {
    return std::make_unique<ReflectionStream<Request, Response>>(args, methods);
  };
}

}  // namespace

void RegisterReflectionService(GrpcMethods& methods) {
  namespace v1 = grpc::reflection::v1;
  namespace v1alpha = grpc::reflection::v1alpha;
  RegisterReflectionMethod<v1::ServerReflectionRequest, v1::ServerReflectionResponse>(
      etcd::GetMethodInfo(etcd::Method::kReflection).path, methods);
  RegisterReflectionMethod<v1alpha::ServerReflectionRequest, v1alpha::ServerReflectionResponse>(
      etcd::GetMethodInfo(etcd::Method::kReflectionV1Alpha).path, methods);
}

}  // namespace synod::api
