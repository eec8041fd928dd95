#include "services/tools/ctl/output/diagnosis.h"

#include "absl/strings/str_cat.h"

namespace synod::ctl {

std::string FormatDiagnosis(const cluster::v1::Diagnosis& diagnosis) {
  std::string text = diagnosis.summary() + "\n";
  for (const cluster::v1::Problem& problem : diagnosis.problems()) {
    absl::StrAppend(&text, "\n[", problem.severity(), "] ", problem.title(), "\n");
    if (!problem.detail().empty()) absl::StrAppend(&text, "  Detail: ", problem.detail(), "\n");
    absl::StrAppend(&text, "  Remedy: ", problem.remedy(), "\n");
  }
  return text;
}

}  // namespace synod::ctl
