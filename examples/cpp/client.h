// Connection setup, deadlines and error reporting for the examples. All functions are thread-safe.
#ifndef SYNOD_EXAMPLES_CPP_CLIENT_H_
#define SYNOD_EXAMPLES_CPP_CLIENT_H_

#include <grpcpp/grpcpp.h>

#include <chrono>
#include <cstdlib>
#include <fstream>
#include <iostream>
#include <iterator>
#include <memory>
#include <string>

// Prints `message` and ends the program. Skips destructors, because other threads may be running.
[[noreturn]] inline void Fail(const std::string& message) {
  std::cerr << message << "\n";
  std::quick_exit(EXIT_FAILURE);
}

// Ends the program if a call has failed.
inline void Check(const grpc::Status& status) {
  if (!status.ok()) Fail(status.error_message());
}

// Returns a context for one call. gRPC does not allow a context to be reused.
inline std::unique_ptr<grpc::ClientContext> NewContext(
    std::chrono::seconds timeout = std::chrono::seconds(5)) {
  auto context = std::make_unique<grpc::ClientContext>();
  context->set_deadline(std::chrono::system_clock::now() + timeout);
  return context;
}

// Returns a channel to the first of ETCDCTL_ENDPOINTS. Uses TLS if ETCDCTL_CACERT is set.
inline std::shared_ptr<grpc::Channel> Connect() {
  const char* endpoints = std::getenv("ETCDCTL_ENDPOINTS");
  std::string address = endpoints != nullptr ? endpoints : "127.0.0.1:2379";
  address = address.substr(0, address.find(','));
  if (const size_t end = address.find("://"); end != std::string::npos) address.erase(0, end + 3);

  grpc::ChannelArguments arguments;
  arguments.SetMaxReceiveMessageSize(-1);  // The default of 4 MiB is too small for long lists.
  const char* ca_file = std::getenv("ETCDCTL_CACERT");
  if (ca_file == nullptr)
    return grpc::CreateCustomChannel(address, grpc::InsecureChannelCredentials(), arguments);
  std::ifstream file(ca_file);
  if (!file) Fail(std::string("cannot read ") + ca_file);
  grpc::SslCredentialsOptions tls;
  tls.pem_root_certs.assign(std::istreambuf_iterator<char>(file), {});
  return grpc::CreateCustomChannel(address, grpc::SslCredentials(tls), arguments);
}

#endif  // SYNOD_EXAMPLES_CPP_CLIENT_H_
