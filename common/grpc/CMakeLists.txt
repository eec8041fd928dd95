# TLS credentials for channels of the gRPC C++ library.
synod_library(grpc_credentials
  SOURCES credentials.cc
  DEPS synod::tls gRPC::grpc++)

# Parsing and formatting of gRPC header values.
synod_library(grpc_text
  SOURCES grpc_headers.cc outcome.cc
  DEPS absl::status absl::strings absl::time
  PRIVATE_DEPS absl::cord)

# Error responses of the JSON gateway.
synod_library(gateway_text
  SOURCES gateway/gateway_errors.cc
  DEPS absl::status absl::strings
  PRIVATE_DEPS nlohmann_json::nlohmann_json)

# gRPC server and client built on Synod's HTTP/2 stack, and the JSON gateway.
synod_library(grpc_service
  SOURCES
    client_call.cc decoded_size.cc gateway/json_gateway.cc gateway/json_codec.cc
    gateway/json_printer.cc message_reader.cc
    server_call.cc service.cc slow_clients.cc
    upload_throttle.cc
  DEPS
    synod::grpc_text synod::http absl::flat_hash_map absl::function_ref absl::statusor
    protobuf::libprotobuf
  PRIVATE_DEPS synod::gateway_text absl::cleanup ZLIB::ZLIB)
synod_raise_inlining_limit(synod_grpc_service)
