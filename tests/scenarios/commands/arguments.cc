#include "tests/scenarios/commands/arguments.h"

#include <algorithm>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "tests/scenarios/cluster/format.h"

namespace synod::scenarios {
namespace {

constexpr absl::string_view kArrow = "->";

}  // namespace

NodeId Arguments::TakeAnyNode() {
  return ParseNode(Take("a node"));
}

NodeId Arguments::TakeExistingNode() {
  const NodeId node = TakeAnyNode();
  if (node && !cluster_.HasNode(node)) Fail(absl::StrCat(NodeName(node), " does not exist"));
  return error_.empty() ? node : NodeId();
}

NodeId Arguments::TakeRunningNode() {
  const NodeId node = TakeExistingNode();
  if (node && cluster_.at(node).is_down()) Fail(absl::StrCat(NodeName(node), " is down"));
  return error_.empty() ? node : NodeId();
}

NodeId Arguments::TakeCrashedNode() {
  const NodeId node = TakeExistingNode();
  if (node && !cluster_.at(node).is_down()) Fail(absl::StrCat(NodeName(node), " is not down"));
  return error_.empty() ? node : NodeId();
}

uint64_t Arguments::TakeNumber() {
  const std::string word = Take("a number");
  uint64_t number = 0;
  if (error_.empty() && (!absl::SimpleAtoi(word, &number) || number == 0)) {
    Fail(absl::StrCat("'", word, "' is not a positive integer"));
  }
  return number;
}

std::string Arguments::TakeWord() {
  return Take("a word");
}

void Arguments::ExpectLiteral(absl::string_view word) {
  const std::string actual = Take(absl::StrCat("'", word, "'"));
  if (error_.empty() && actual != word) {
    Fail(absl::StrCat("expected '", word, "', got '", actual, "'"));
  }
}

bool Arguments::TakeIf(absl::string_view word) {
  if (!error_.empty() || empty() || words_[next_index_] != word) return false;
  ++next_index_;
  return true;
}

bool Arguments::NextWordIsLink() const {
  return !empty() && absl::StrContains(words_[next_index_], kArrow);
}

MessageFilter Arguments::TakeLink() {
  const std::string word = Take("a link");
  const std::pair<std::string, std::string> ends = absl::StrSplit(word, kArrow);
  MessageFilter filter;
  if (!ends.first.empty()) filter.from = ParseNode(ends.first);
  if (!ends.second.empty()) filter.to = ParseNode(ends.second);
  return filter;
}

MessageFilter Arguments::TakeFilter() {
  const std::vector<absl::string_view> kinds = MessageKinds();
  MessageFilter filter;
  if (NextWordIsLink()) filter = TakeLink();
  while (error_.empty() && !empty()) {
    if (TakeIf("slot")) {
      filter.slot = Slot(TakeNumber());
      continue;
    }
    filter.kind = Take("a message type");
    if (std::find(kinds.begin(), kinds.end(), filter.kind) == kinds.end()) {
      Fail(absl::StrCat("unknown message type '", filter.kind,
                        "'; valid types: ", absl::StrJoin(kinds, ", ")));
    }
  }
  return filter;
}

bool Arguments::Finish() {
  if (!empty()) Fail(absl::StrCat("unexpected argument '", words_[next_index_], "'"));
  return error_.empty();
}

void Arguments::Fail(std::string message) {
  if (error_.empty()) error_ = std::move(message);
}

std::string Arguments::Take(absl::string_view expected) {
  if (empty()) Fail(absl::StrCat("missing argument: expected ", expected));
  return error_.empty() ? words_[next_index_++] : "";
}

NodeId Arguments::ParseNode(absl::string_view word) {
  uint64_t id = 0;
  const bool valid = absl::ConsumePrefix(&word, "n") && absl::SimpleAtoi(word, &id) && id != 0;
  if (!valid) Fail(absl::StrCat("expected a node (n1, n2, ...), got '", word, "'"));
  return NodeId(id);
}

}  // namespace synod::scenarios
