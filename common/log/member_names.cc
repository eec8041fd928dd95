#include "common/log/member_names.h"

namespace synod {

void MemberNames::Update(const std::map<NodeId, std::string>& names) {
  constexpr size_t kMaxNames = 1024;
  absl::MutexLock lock(&mutex_);
  if (names_.size() >= kMaxNames) names_.clear();
  for (const auto& [id, name] : names) {
    if (!name.empty()) names_[id] = name;
  }
}

std::string MemberNames::NameOf(NodeId id) const {
  if (!id) return "none";
  absl::MutexLock lock(&mutex_);
  const auto name = names_.find(id);
  return name == names_.end() ? HexId(id) : name->second;
}

}  // namespace synod
