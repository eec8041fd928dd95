// Converts a version of a key to and from the form in which shards exchange it.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_STORE_KV_SHARD_IMPORT_KEY_H_
#define SYNOD_SERVICES_STORE_KV_SHARD_IMPORT_KEY_H_

#include <string>

#include "absl/strings/string_view.h"
#include "common/etcd/shard_map.h"
#include "services/store/kv/mvcc/format.h"
#include "synod/sharding/v1/state.pb.h"

namespace synod::kv {

// Precondition: `version.value` has been fetched.
inline shardpb::Import::Key ToImportKey(absl::string_view key, const Version& version) {
  shardpb::Import::Key result;
  result.set_key(std::string(key));
  result.set_value(std::string(version.value));
  result.set_create_revision(version.create_revision);
  result.set_mod_revision(version.mod_revision());
  result.set_sub_revision(version.position.sub);
  result.set_version(version.version);
  if (version.lease != 0) {
    result.mutable_grant()->set_lease(version.lease);
    result.mutable_grant()->set_grant_id(version.grant_id);
  }
  return result;
}

// The value of the result points into `key`.
inline Version FromImportKey(const shardpb::Import::Key& key) {
  return {.position = {key.mod_revision(), key.sub_revision()},
          .create_revision = key.create_revision(),
          .version = key.version(),
          .lease = key.grant().lease(),
          .grant_id = key.grant().grant_id(),
          .value = key.value()};
}

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_SHARD_IMPORT_KEY_H_
