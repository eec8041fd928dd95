#include "services/tools/bench/object_text.h"

#include <iterator>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"

namespace synod::bench {

// Like a real object, the text repeats a few structures around names and unique identifiers.
std::string GenerateObjectText(size_t size) {
  constexpr const char* kFields[] = {
      R"("f:metadata":{"f:labels":{".":{},"f:app":{}},"name":")",
      R"({"lastTransitionTime":null,"status":"True","type":")",
      R"("resources":{"limits":{"cpu":"500m"}},"image":")",
      R"({"valueFrom":{"secretKeyRef":{"optional":false,"key":")",
      R"("volumeMounts":[{"readOnly":true,"mountPath":"/var/run/)",
      R"("ownerReferences":[{"kind":"ReplicaSet","uid":")",
  };
  Random random(/*seed=*/1);
  std::string text;
  while (text.size() < size) {
    absl::StrAppend(&text, kFields[random.Below(std::size(kFields))]);
    for (auto length = 16 + random.Below(40); length > 0; --length)
      text += "0123456789abcdefghijklmnopqrstuvwxyz"[random.Below(36)];
    text += "\"},";
  }
  text.resize(size);
  return text;
}

}  // namespace synod::bench
