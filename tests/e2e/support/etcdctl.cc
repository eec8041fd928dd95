#include "tests/e2e/support/etcdctl.h"

#include <regex>

#include "absl/strings/str_cat.h"

namespace synod::e2e {
namespace {

std::string NormalizeOutput(std::string text) {
  static const std::regex identity(
      R"re(("?)(cluster_id|member_id|raft_term|ClusterID|MemberID|RaftTerm)\1 ?: ?\d+)re");
  static const std::regex log_line(R"re((\{"level"|Warning: Keys between).*\n)re");
  return std::regex_replace(std::regex_replace(text, identity, "$2"), log_line, "");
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
  testing::ProcessResult finished = testing::RunToCompletion(command, absl::Seconds(20));
  finished.output = NormalizeOutput(finished.output);
  finished.error = NormalizeOutput(finished.error);
  return finished;
}

std::string RunToText(const std::string& program, const std::string& endpoint, const Step& step) {
  const testing::ProcessResult finished = RunStep(program, endpoint, step);
  return absl::StrCat("exit ", finished.exit_code, "\n", finished.output, finished.error);
}

}  // namespace synod::e2e
