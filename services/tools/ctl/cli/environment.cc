#include "services/tools/ctl/cli/environment.h"

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdlib>
#include <optional>
#include <string>
#include <vector>

#include "absl/algorithm/container.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/strip.h"
#include "common/base/escaping.h"
#include "common/base/suggestion.h"
#include "common/config/flags.h"
#include "common/config/service_variables.h"

namespace synod::ctl {

void ImportEtcdctlVariables(absl::Span<const char* const> words) {
  const auto is_set = [&](const char* variable, absl::string_view flag) {
    return std::getenv(variable) != nullptr ||
           std::ranges::any_of(words, [&](auto word) { return absl::StartsWith(word, flag); });
  };
  if (is_set("SYNODCTL_ENDPOINTS", "--endpoints")) return;
  const bool has_login = is_set("SYNODCTL_USER", "--user") || is_set("SYNODCTL_PASSWORD", "--pass");
  for (const std::string name : {"ENDPOINTS", "CACERT", "CERT", "KEY", "USER", "PASSWORD",
                                 "DIAL_TIMEOUT", "COMMAND_TIMEOUT"}) {
    const char* const value = std::getenv(("ETCDCTL_" + name).c_str());
    if (value == nullptr || (has_login && (name == "USER" || name == "PASSWORD"))) continue;
    setenv(("SYNODCTL_" + name).c_str(), value, /*replace=*/0);
  }
}

absl::Status CheckVariables(const CLI::App& app) {
  constexpr absl::string_view kPrefix = "SYNODCTL_";
  std::vector<std::string> known;  // Without the prefix, which would make all names similar.
  for (const CLI::Option* flag : app.get_options()) {
    if (!flag->get_envname().empty()) known.push_back(flag->get_envname().substr(kPrefix.size()));
  }
  const bool has_default_endpoint = app.count("--endpoints") == 0;

  for (const auto& [variable, value] : ProcessEnvironment()) {
    absl::string_view name = variable;
    if (IsKubernetesServiceVariable(name, value)) continue;
    if (absl::ConsumePrefix(&name, kPrefix) && !absl::c_linear_search(known, name)) {
      const std::optional<std::string> suggestion = SuggestName(name, known);
      return absl::InvalidArgumentError(
          absl::StrCat("unknown environment variable ", EscapeForDisplay(variable),
                       suggestion ? absl::StrCat("; did you mean ", kPrefix, *suggestion, "?")
                                  : absl::StrCat("; ", kPrefix, " must be followed by one of ",
                                                 absl::StrJoin(known, ", "))));
    }

    // etcdctl has many other variables, so only those for the endpoints are checked.
    const bool is_client_variable =
        absl::StartsWith(variable, kPrefix) || absl::ConsumePrefix(&name, "ETCDCTL_");
    if (!is_client_variable || !has_default_endpoint || !IsTypoOfAny(name, {"ENDPOINTS"})) continue;
    return absl::InvalidArgumentError(
        name == "ENDPOINTS"
            ? variable + " is empty; set it, or unset it for the local cluster"
            : absl::StrCat("unknown environment variable ", EscapeForDisplay(variable),
                           "; did you mean ETCDCTL_ENDPOINTS?"));
  }
  return absl::OkStatus();
}

}  // namespace synod::ctl
