# The services use only gRPC, Abseil and the stubs that are generated from protos/etcd. They are part
# of Synod's build in order to reuse those stubs. ../cpp has a standalone project.
add_custom_command(
  OUTPUT shop.pb.cc shop.pb.h shop.grpc.pb.cc shop.grpc.pb.h
  COMMAND ${PROTOC} --plugin=protoc-gen-grpc=${GRPC_CPP_PLUGIN} -I ${CMAKE_CURRENT_SOURCE_DIR}
          --cpp_out=. --grpc_out=. shop.proto
  DEPENDS shop.proto)
add_library(shop_stubs STATIC shop.pb.cc shop.grpc.pb.cc)
target_include_directories(shop_stubs SYSTEM PUBLIC ${CMAKE_CURRENT_BINARY_DIR})
target_link_libraries(shop_stubs PUBLIC gRPC::grpc++ protobuf::libprotobuf)

synod_library(shop_replica
  SOURCES registration.cc replica.cc store.cc tracing.cc
  DEPS shop_stubs synod::stubs gRPC::grpc++_reflection absl::strings absl::synchronization)
synod_binary(shop-inventory SOURCES inventory.cc DEPS synod::shop_replica)
synod_binary(shop-orders SOURCES orders.cc DEPS synod::shop_replica)
add_custom_target(shop DEPENDS shop-inventory shop-orders)
