#include "services/store/kv/mvcc/skip_path.h"

#include <algorithm>

#include "common/base/byte_buffer.h"
#include "common/base/bytes.h"

namespace synod::kv {

void SkipPath::Push(Position position, Revision compact_revision) {
  const auto first_retained = std::find_if(
      roots_.begin(), roots_.end(),
      [compact_revision](const Root& root) { return root.position.revision > compact_revision; });
  roots_.erase(roots_.begin(), first_retained);

  Root root{.position = position};
  const size_t size = roots_.size();
  if (size >= 2 && roots_[size - 1].height == roots_[size - 2].height) {
    root.height = static_cast<uint8_t>(roots_.back().height + 1);
    roots_.resize(size - 2);  // The two newest trees merge under the new root (see skip_path.h).
  }
  roots_.push_back(root);
}

Position SkipPath::skip_pointer() const {
  return roots_.size() < 2 ? Position() : roots_[roots_.size() - 2].position;
}

std::string SkipPath::Encode() const {
  constexpr size_t kRootBytes = sizeof(uint64_t) + sizeof(uint32_t) + sizeof(uint8_t);
  ByteBuffer out(roots_.size() * kRootBytes);
  for (const Root& root : roots_) {
    AppendFixed(out, static_cast<uint64_t>(root.position.revision));
    AppendFixed(out, root.position.sub);
    AppendFixed(out, root.height);
  }
  return out.Release();
}

bool SkipPath::Parse(absl::string_view bytes) {
  roots_.clear();
  ByteReader reader(bytes);
  while (reader.ok() && !reader.done()) {
    Root root;
    root.position.revision = static_cast<Revision>(reader.ReadFixed<uint64_t>());
    root.position.sub = reader.ReadFixed<uint32_t>();
    root.height = reader.ReadFixed<uint8_t>();
    roots_.push_back(root);
  }
  return reader.ok();
}

}  // namespace synod::kv
