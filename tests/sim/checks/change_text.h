// Text representations of a put and a delete. They are used to compare watch events with the
// changes in the reference model.
#ifndef SYNOD_TESTS_SIM_CHECKS_CHANGE_TEXT_H_
#define SYNOD_TESTS_SIM_CHECKS_CHANGE_TEXT_H_

#include <string>

#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/read/changes.h"

namespace synod::sim {

inline std::string FormatPut(const kv::KeyValueView& kv) {
  return absl::StrCat("put ", kv.key, "=", kv.value, " created ", kv.create_revision, " version ",
                      kv.version);
}

inline std::string FormatDelete(absl::string_view key) {
  return absl::StrCat("delete ", key);
}

inline std::string FormatChange(const kv::Change& change, bool with_prev_kv) {
  std::string text = change.deleted ? FormatDelete(change.kv.key) : FormatPut(change.kv);
  if (with_prev_kv && change.prev_kv) absl::StrAppend(&text, " after ", FormatPut(*change.prev_kv));
  return text;
}

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CHECKS_CHANGE_TEXT_H_
