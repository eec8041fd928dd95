// Installs the handlers of one event loop's gRPC methods:
//
//   calls.Add(Method::kLeaseGrant, LeaseGrant);
//   calls.Add(Method::kCompact, Compact, {.audit = AuditCompact});
//
// Thread safety: used only while the event loop starts.
#ifndef SYNOD_SERVICES_API_CALL_REGISTRY_H_
#define SYNOD_SERVICES_API_CALL_REGISTRY_H_

#include <memory>
#include <type_traits>
#include <utility>

#include "common/grpc/service.h"
#include "services/api/call/call.h"

namespace synod::api {

// What a method can tell about its calls, besides handling them.
template <class Request>
struct MethodOptions {
  // If set, every call gets an audit record, even one that is rejected before its handler runs.
  void (*audit)(const Request&, AuditDetails&) = nullptr;
  // Returns the key that identifies a request in the log of slow requests.
  absl::string_view (*logged_key)(const Request&) = nullptr;
  // Erases the secrets in a request before it is freed, even if the handler has not run.
  void (*wipe)(Request&) = nullptr;
  // Applies to the argument of Call::Fail(), and to the errors of admission.
  absl::Status (*translate_error)(const absl::Status&) = nullptr;
};

template <class Request>
void AuditWithoutDetails(const Request&, AuditDetails&) {}

struct CallRegistry {
  // Adds a method that has a single request message (see call.h). `handler` receives the call, the
  // request and `dependencies`, which must outlive the calls.
  template <class Request, class... Dependencies>
  void Add(Method method, void (*handler)(Call&, Request&, Dependencies*...),
           MethodOptions<std::remove_const_t<Request>> options = {},
           Dependencies*... dependencies) const {
    const auto run = [=](Call& call, Request& request) { handler(call, request, dependencies...); };
    Install(method, std::make_shared<TypedHandler<std::remove_const_t<Request>, decltype(run)>>(
                        run, options));
  }

  // Adds a method whose calls manage their own stream. `Stream` derives from AdmittedCall.
  // `dependencies` are additional arguments for its constructor, and must outlive the calls.
  template <class Stream, class... Dependencies>
  void AddStream(Method method, Dependencies*... dependencies) const {
    methods[etcd::GetMethodInfo(method).path] = [=, &env = environment](const GrpcCallArgs& args) {
      return std::make_unique<Stream>(env, method, args, dependencies...);
    };
  }

  const LoopEnvironment& environment;  // Must outlive the calls.
  GrpcMethods& methods;                // Must outlive the calls.

 private:
  template <class Request, class Function>
  class TypedHandler final : public Handler {
   public:
    TypedHandler(Function run, const MethodOptions<Request>& options)
        : run_(run), options_(options) {}

    std::unique_ptr<Message> NewRequest() const override { return std::make_unique<Request>(); }
    void Run(Call& call, Message& request) const override {
      run_(call, static_cast<Request&>(request));
    }
    bool is_audited() const override { return options_.audit != nullptr; }
    void Audit(const Message& request, AuditDetails& details) const override {
      options_.audit(static_cast<const Request&>(request), details);
    }
    absl::string_view LoggedKey(const Message& request) const override {
      return options_.logged_key ? options_.logged_key(static_cast<const Request&>(request)) : "";
    }
    void Wipe(Message& request) const override {
      if (options_.wipe) options_.wipe(static_cast<Request&>(request));
    }
    absl::Status TranslateError(const absl::Status& error) const override {
      return options_.translate_error ? options_.translate_error(error) : error;
    }

   private:
    const Function run_;
    const MethodOptions<Request> options_;
  };

  void Install(Method method, std::shared_ptr<const Handler> handler) const {
    methods[etcd::GetMethodInfo(method).path] = [=, &env = environment](const GrpcCallArgs& args) {
      return std::make_unique<Call>(env, method, args, handler.get());
    };
  }
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_REGISTRY_H_
