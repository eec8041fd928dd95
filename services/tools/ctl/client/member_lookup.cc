#include "services/tools/ctl/client/member_lookup.h"

#include <algorithm>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/parse.h"

namespace synod::ctl {

absl::StatusOr<uint64_t> FindMemberId(const etcdserverpb::MemberListResponse& list,
                                      const std::string& name_or_id) {
  const uint64_t id = ParseHexId(name_or_id).value_or(0);
  const bool is_id = id != 0;
  std::vector<uint64_t> matches;
  std::vector<std::string> labels;
  for (const etcdserverpb::Member& member : list.members()) {
    if (is_id && member.id() == id) return id;
    if (member.name().empty()) {
      labels.push_back(absl::StrCat(absl::Hex(member.id()), " (unstarted)"));
      continue;
    }
    labels.push_back(member.name());
    if (member.name() == name_or_id) matches.push_back(member.id());
  }
  if (matches.size() == 1) return matches.front();
  if (matches.size() > 1) {
    return absl::InvalidArgumentError(absl::StrCat(matches.size(), " members are named \"",
                                                   name_or_id,
                                                   "\"; use an ID from 'synodctl member list'"));
  }
  if (is_id) return id;
  std::ranges::sort(labels);
  return absl::InvalidArgumentError(absl::StrCat(
      "unknown member \"", name_or_id, "\"; the members are ", absl::StrJoin(labels, ", ")));
}

}  // namespace synod::ctl
