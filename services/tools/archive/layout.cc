#include "services/tools/archive/layout.h"

#include <algorithm>
#include <array>
#include <initializer_list>
#include <vector>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "services/tools/archive/object_store.h"

namespace synod::archive {
namespace {

// Leaves room for arithmetic on the revision in the name of a stray file.
constexpr kv::Revision kMaxNamedRevision = 9'000'000'000'000'000'000;

// Indexed by Object::Kind.
constexpr std::array<absl::string_view, 4> kKindDirectories = {"changes", "parts", "manifests",
                                                               "heads"};

std::string NameThroughIndex(const Object& object) {
  std::string name =
      absl::StrCat(object.Directory(), object.series.start_ms, "-", object.series.nonce);
  if (object.kind != Object::Kind::kHead)
    absl::StrAppend(&name, "-", absl::Dec(object.index, absl::kZeroPad8));
  return name;
}

}  // namespace

std::string Object::Name() const {
  if (kind == Kind::kHead) return NameThroughIndex(*this);
  return absl::StrCat(NameThroughIndex(*this), "-", from_revision, "-", to_revision, "-", first_ms,
                      "-", last_ms, "-", bytes);
}

std::string Object::Directory() const {
  return absl::StrCat(cluster.ToString(), "/", kKindDirectories[static_cast<size_t>(kind)], "/");
}

std::string Object::Pattern() const {
  return NameThroughIndex(*this) + "-*";
}

std::optional<Object> Object::Parse(absl::string_view name) {
  const std::vector<absl::string_view> path = absl::StrSplit(name, '/');
  if (path.size() != 3) return std::nullopt;
  const std::optional<ClusterUuid> uuid = ClusterUuid::Parse(path[0]);
  const auto directory = std::ranges::find(kKindDirectories, path[1]);
  if (!uuid || directory == kKindDirectories.end()) return std::nullopt;
  Object object = {*uuid, static_cast<Kind>(directory - kKindDirectories.begin())};
  const std::array fields = {&object.series.start_ms, &object.series.nonce, &object.index,
                             &object.from_revision,   &object.to_revision,  &object.first_ms,
                             &object.last_ms,         &object.bytes};
  size_t count = 0;
  for (const absl::string_view text : absl::StrSplit(path[2], '-')) {
    if (count == fields.size() || !absl::SimpleAtoi(text, fields[count])) return std::nullopt;
    ++count;
  }
  if (static_cast<size_t>(object.bytes) > kMaxObjectBytes ||
      object.to_revision > kMaxNamedRevision || object.Name() != name) {
    return std::nullopt;
  }
  return object;
}

std::optional<HeadContents> HeadContents::Parse(absl::string_view text) {
  const std::vector<absl::string_view> fields = absl::StrSplit(text, ' ');
  Mark mark;
  if (fields.size() != 3 || !absl::SimpleAtoi(fields[1], &mark.revision) ||
      !absl::SimpleAtoi(fields[2], &mark.time_ms)) {
    return std::nullopt;
  }
  const std::optional<Object> object = Object::Parse(fields[0]);
  if (!object) return std::nullopt;
  return HeadContents{*object, mark};
}

std::string HeadContents::Encode() const {
  return absl::StrCat(newest.Name(), " ", history_mark.revision, " ", history_mark.time_ms);
}

std::string RollbackMarkerName(ClusterUuid cluster) {
  return cluster.ToString() + "/rolled-back";
}

std::string DivergenceMarkerName(ClusterUuid cluster) {
  return cluster.ToString() + "/diverged";
}

const kv::KeyValueView* PairOf(const Record& record) {
  const auto* const kept = std::get_if<KeptValue>(&record);
  return kept != nullptr ? &kept->pair : std::get_if<kv::KeyValueView>(&record);
}

void AppendRecord(const Record& record, std::string& out) {
  const auto append_numbers = [&](std::initializer_list<int64_t> numbers) {
    for (const int64_t number : numbers) AppendFixed(out, static_cast<uint64_t>(number));
  };
  AppendFixed(out, static_cast<uint8_t>(record.index()));
  if (const auto* pair = PairOf(record)) {
    AppendBytes(out, pair->key);
    AppendBytes(out, pair->value);
    append_numbers({pair->create_revision, pair->mod_revision, pair->version, pair->lease});
  } else if (const auto* lease = std::get_if<LeaseRecord>(&record)) {
    append_numbers({lease->id, lease->ttl_seconds});
  } else if (const auto* auth = std::get_if<AuthRecord>(&record)) {
    AppendBytes(out, auth->encoded);
  } else if (const auto* mark = std::get_if<Mark>(&record)) {
    append_numbers({mark->revision, mark->time_ms});
  } else if (const auto* earliest = std::get_if<EarliestTime>(&record)) {
    append_numbers({earliest->time_ms});
    AppendFixed(out, static_cast<uint8_t>(earliest->is_final));
  } else if (const auto* shared = std::get_if<SharedRevision>(&record)) {
    append_numbers({shared->revision});
  } else if (const auto* map = std::get_if<ShardMapRecord>(&record)) {
    AppendBytes(out, map->encoded);
  }
}

std::optional<Record> ReadRecord(ByteReader& input) {
  const auto number = [&] { return static_cast<int64_t>(input.ReadFixed<uint64_t>()); };
  const auto if_complete = [&](const Record& record) {
    return input.ok() ? std::optional(record) : std::nullopt;
  };
  const auto pair = [&] {
    return kv::KeyValueView{input.ReadBytes(), input.ReadBytes(), number(),
                            number(),          number(),          number()};
  };
  switch (input.ReadFixed<uint8_t>()) {
    case 0:
      return if_complete(pair());
    case 1:
      return if_complete(LeaseRecord{number(), number()});
    case 2:
      return if_complete(AuthRecord{input.ReadBytes()});
    case 3:
      return if_complete(Mark{number(), number()});
    case 4:
      return if_complete(EarliestTime{number(), input.ReadFixed<uint8_t>() != 0});
    case 5:
      return if_complete(SharedRevision{number()});
    case 6:
      return if_complete(KeptValue{pair()});
    case 7:
      return if_complete(ShardMapRecord{input.ReadBytes()});
    default:
      return std::nullopt;
  }
}

}  // namespace synod::archive
