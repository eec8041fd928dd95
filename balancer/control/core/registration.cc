#include "balancer/control/core/registration.h"

#include <nlohmann/json.hpp>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/config/config_file.h"
#include "common/net/url.h"

namespace synod::balancer {
namespace {

constexpr size_t kMaxZoneBytes = 255;

// Ignores the case of `key`, as Go's decoder does. Returns null if the value is missing or null.
const nlohmann::json* FindRegistrationField(const nlohmann::json& object, absl::string_view key) {
  if (!object.is_object()) return nullptr;
  for (auto field = object.begin(); field != object.end(); ++field) {
    if (absl::EqualsIgnoreCase(field.key(), key) && !field->is_null()) return &*field;
  }
  return nullptr;
}

// Many libraries can write only strings as metadata.
std::string ScalarText(const nlohmann::json& value) {
  return value.is_string() ? value.get<std::string>() : value.dump();
}

absl::StatusOr<BackendAttributes> ParseAttributes(const nlohmann::json& metadata) {
  BackendAttributes attributes;
  if (const nlohmann::json* const field = FindRegistrationField(metadata, "weight")) {
    const absl::StatusOr<int64_t> weight = ParseInteger(ScalarText(*field), 0, kMaxWeight);
    if (!weight.ok()) {
      return absl::InvalidArgumentError(
          absl::StrCat("Metadata.weight must be an integer from 0 to ", kMaxWeight));
    }
    attributes.weight = static_cast<uint32_t>(*weight);
  }
  if (const nlohmann::json* const field = FindRegistrationField(metadata, "zone")) {
    attributes.zone = ScalarText(*field);
    if (!field->is_primitive() || attributes.zone.size() > kMaxZoneBytes ||
        !std::ranges::all_of(attributes.zone, absl::ascii_isprint)) {
      return absl::InvalidArgumentError(absl::StrCat("Metadata.zone must be a name of at most ",
                                                     kMaxZoneBytes, " printable ASCII characters"));
    }
  }
  if (const nlohmann::json* const field = FindRegistrationField(metadata, "drain")) {
    const absl::StatusOr<bool> drain = ParseBool(ScalarText(*field));
    if (!drain.ok()) return absl::InvalidArgumentError("Metadata.drain must be true or false");
    attributes.is_draining = *drain;
  }
  return attributes;
}

absl::Status ParseRegisteredAddress(absl::string_view text, Registration& registration) {
  const absl::StatusOr<HostPort> address = ParseHostPort(text);
  if (!address.ok() || address->port == 0)
    return absl::InvalidArgumentError(R"(the value must be host:port or {"Addr":"host:port"})");
  registration.address = address->ToString();
  return absl::OkStatus();
}

absl::Status ParseRegisteredObject(absl::string_view text, Registration& registration) {
  ASSIGN_OR_RETURN(const nlohmann::json object, ParseJsonDocument(text));
  const nlohmann::json* const address = FindRegistrationField(object, "addr");
  RETURN_IF_ERROR(
      ParseRegisteredAddress(address == nullptr ? "" : ScalarText(*address), registration));
  if (const nlohmann::json* const metadata = FindRegistrationField(object, "metadata")) {
    ASSIGN_OR_RETURN(registration.attributes, ParseAttributes(*metadata));
  }
  return absl::OkStatus();
}

}  // namespace

Registration ParseRegistration(absl::string_view value) {
  value = absl::StripAsciiWhitespace(value);
  Registration registration;
  registration.error = absl::StrContains(value, '{') ? ParseRegisteredObject(value, registration)
                                                     : ParseRegisteredAddress(value, registration);
  return registration;
}

}  // namespace synod::balancer
