// Collects the lines that a scenario command prints. The runner compares these lines with the
// output recorded in the scenario file.
//
// Not thread-safe.
#ifndef SYNOD_TESTS_SCENARIOS_CLUSTER_TRANSCRIPT_H_
#define SYNOD_TESTS_SCENARIOS_CLUSTER_TRANSCRIPT_H_

#include <string>
#include <utility>
#include <vector>

namespace synod::scenarios {

enum class Level {
  kResult,   // output explicitly requested by a command
  kChange,   // leader changes, applied values and completed reads
  kRecord,   // log records that become durable
  kMessage,  // delivered and dropped messages
};

class Transcript {
 public:
  // Suppresses lines that are more verbose than `level`. Returns the previous level.
  Level SetLevel(Level level) { return std::exchange(level_, level); }
  bool IsEnabled(Level level) const { return level <= level_; }

  void Add(Level level, std::string line) {
    if (!IsEnabled(level)) return;
    const bool is_effect = level == Level::kChange || level == Level::kRecord;
    lines_.push_back((is_effect && is_indenting_ ? "  " : "") + std::move(line));
  }

  // The lines that are added between BeginIndent() and EndIndent() describe the effects of the last
  // delivered message. They are indented under that message.
  void BeginIndent() { is_indenting_ = level_ == Level::kMessage; }
  void EndIndent() { is_indenting_ = false; }

  std::vector<std::string> TakeLines() { return std::exchange(lines_, {}); }

 private:
  Level level_ = Level::kMessage;
  bool is_indenting_ = false;
  std::vector<std::string> lines_;
};

}  // namespace synod::scenarios

#endif  // SYNOD_TESTS_SCENARIOS_CLUSTER_TRANSCRIPT_H_
