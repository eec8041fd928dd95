// Field encodings that the implementations of format.h share. `out` is a std::string or a
// ByteBuffer.
#ifndef SYNOD_SERVICES_KV_MVCC_FORMAT_FIELDS_H_
#define SYNOD_SERVICES_KV_MVCC_FORMAT_FIELDS_H_

#include <cstdint>

#include "common/base/bytes.h"
#include "services/kv/mvcc/position.h"

namespace synod::kv {

void AppendNumber(auto& out, int64_t value) {
  AppendFixed(out, static_cast<uint64_t>(value));
}

inline int64_t ReadNumber(ByteReader& reader) {
  return static_cast<int64_t>(reader.ReadFixed<uint64_t>());
}

void AppendPosition(auto& out, Position position) {
  AppendNumber(out, position.revision);
  AppendFixed(out, position.sub);
}

inline Position ReadPosition(ByteReader& reader) {
  Position position;
  position.revision = ReadNumber(reader);
  position.sub = reader.ReadFixed<uint32_t>();
  return position;
}

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_MVCC_FORMAT_FIELDS_H_
