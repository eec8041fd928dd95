// Checks of the fields that both services accept. Each returns INVALID_ARGUMENT for a bad value.
#ifndef SYNOD_EXAMPLES_SHOP_VALIDATION_H_
#define SYNOD_EXAMPLES_SHOP_VALIDATION_H_

#include <grpcpp/grpcpp.h>

#include <algorithm>
#include <string>

#include "absl/strings/ascii.h"

namespace shop {

// IDs and items become the last part of a key.
inline grpc::Status CheckName(const std::string& field, const std::string& name) {
  const auto is_allowed = [](unsigned char c) { return absl::ascii_isalnum(c) || c == '-'; };
  if (!name.empty() && name.size() <= 64 && std::ranges::all_of(name, is_allowed))
    return grpc::Status::OK;
  return {grpc::INVALID_ARGUMENT, field + " must consist of 1 to 64 letters, digits and hyphens"};
}

// Checks a request with the fields id, item and quantity.
template <class Request>
grpc::Status CheckRequest(const Request& request) {
  if (grpc::Status status = CheckName("id", request.id()); !status.ok()) return status;
  if (request.quantity() <= 0) return {grpc::INVALID_ARGUMENT, "quantity must be positive"};
  return CheckName("item", request.item());
}

}  // namespace shop

#endif  // SYNOD_EXAMPLES_SHOP_VALIDATION_H_
