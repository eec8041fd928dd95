// The memory into which the connections of one event loop read. A receiver that passes large data
// on can keep a reference to that memory instead of copying it. The next read then uses another
// block.
//
// Thread safety: none. The results of Share() must stay on the loop's thread.
#ifndef SYNOD_COMMON_NET_READ_BUFFER_H_
#define SYNOD_COMMON_NET_READ_BUFFER_H_

#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "absl/types/span.h"
#include "common/base/shared_bytes.h"

namespace synod {

class ReadBuffer {
 public:
  // Has room for 64 KiB of TLS records (see TlsStream::Read()). With a string's terminator, this is
  // one of the allocator's sizes.
  static constexpr size_t kBlockBytes = (80 << 10) - 1;
  // Less is copied, so that a reference keeps at most ten times its size alive.
  static constexpr size_t kMinSharedBytes = 8 << 10;

  // Returns the memory for the next read. Views into the previous one become invalid.
  absl::Span<char> Next() {
    if (block_.use_count() != 1) SwitchBlock();
    return absl::MakeSpan(*block_);
  }

  // Returns a reference to `bytes`, if they are a large part of the last read. It keeps a whole
  // block alive, which SharedBytes::allocated_bytes() reports.
  std::optional<SharedBytes> Share(absl::string_view bytes) const;

 private:
  void SwitchBlock();

  std::shared_ptr<std::string> block_;
  // Earlier blocks, which are used again once they have no other reference.
  std::vector<std::shared_ptr<std::string>> spare_blocks_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_NET_READ_BUFFER_H_
