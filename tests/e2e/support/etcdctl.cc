#include "tests/e2e/support/etcdctl.h"

#include <regex>

#include "absl/strings/str_cat.h"

namespace synod::e2e {
namespace {

std::string NormalizeOutput(std::string text) {
  static const std::regex identity_pattern(
      R"re(("?)(cluster_id|member_id|raft_term|ClusterID|MemberID|RaftTerm)\1 ?: ?\d+)re");
  static const std::regex log_line_pattern(R"re((\{"level"|Warning: Keys between).*\n)re");
  return std::regex_replace(std::regex_replace(text, identity_pattern, "$2"), log_line_pattern, "");
}

}  // namespace

testing::ProcessResult RunStep(const std::string& program, const std::string& endpoint,
                               const Step& step) {
  testing::Command command{.argv = {program},
                           .environment = {{"ETCDCTL_API", "3"},
                                           {"ETCDCTL_ENDPOINTS", endpoint},
                                           {"SYNODCTL_ENDPOINTS", endpoint}},
                           .input = step.input};
  command.argv.insert(command.argv.end(), step.arguments.begin(), step.arguments.end());
  testing::ProcessResult result = testing::RunToCompletion(command, absl::Seconds(20));
  result.output = NormalizeOutput(result.output);
  result.error = NormalizeOutput(result.error);
  return result;
}

std::string RunStepAsText(const std::string& program, const std::string& endpoint,
                          const Step& step) {
  const testing::ProcessResult result = RunStep(program, endpoint, step);
  return absl::StrCat("exit ", result.exit_code, "\n", result.output, result.error);
}

}  // namespace synod::e2e
