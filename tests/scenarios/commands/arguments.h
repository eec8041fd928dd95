// Parser for the arguments of a scenario command. The parser remembers the first error and returns
// empty values from then on. A command can therefore read all its arguments and check for errors
// once, by calling Finish().
//
// Not thread-safe.
#ifndef SYNOD_TESTS_SCENARIOS_COMMANDS_ARGUMENTS_H_
#define SYNOD_TESTS_SCENARIOS_COMMANDS_ARGUMENTS_H_

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "tests/scenarios/cluster/cluster.h"
#include "tests/scenarios/cluster/network.h"

namespace synod::scenarios {

class Arguments {
 public:
  // `cluster` must outlive this object.
  Arguments(std::vector<std::string> words, const Cluster& cluster)
      : words_(std::move(words)), cluster_(cluster) {}

  // Each method consumes the next word and records an error if the word is not of the expected
  // kind. Node names have the form n1, n2, ...
  NodeId TakeRunningNode();   // a node that is up
  NodeId TakeCrashedNode();   // a node that is down
  NodeId TakeExistingNode();  // a node that is up or down
  NodeId TakeAnyNode();       // a node that need not exist yet
  uint64_t TakeNumber();      // a positive integer
  std::string TakeWord();     // any single word
  void ExpectLiteral(absl::string_view word);

  // If the next word equals `word`, consumes it and returns true.
  bool TakeIf(absl::string_view word);
  bool empty() const { return next_index_ == words_.size(); }

  // TakeLink() parses a link such as "n1->n2". Either node may be omitted. TakeFilter() parses all
  // remaining words as a filter such as "n1->n2 Accept slot 3". Each part of a filter is optional.
  MessageFilter TakeLink();
  MessageFilter TakeFilter();
  bool NextWordIsLink() const;

  // Records an error if any words are left. Returns true if no error has been recorded.
  bool Finish();
  void Fail(std::string message);
  const std::string& error() const { return error_; }  // empty if there is no error

 private:
  std::string Take(absl::string_view expected);
  NodeId ParseNode(absl::string_view word);

  const std::vector<std::string> words_;
  const Cluster& cluster_;
  size_t next_index_ = 0;
  std::string error_;
};

}  // namespace synod::scenarios

#endif  // SYNOD_TESTS_SCENARIOS_COMMANDS_ARGUMENTS_H_
