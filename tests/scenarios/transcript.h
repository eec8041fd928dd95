// What a scenario's command brought about, line by line; the part that is recorded in the script.
//
// Thread-safety: none.
#ifndef SYNOD_TESTS_SCENARIOS_TRANSCRIPT_H_
#define SYNOD_TESTS_SCENARIOS_TRANSCRIPT_H_

#include <string>
#include <utility>
#include <vector>

namespace synod::scenarios {

enum class Level {
  kResult,   // what a command was asked to show
  kChange,   // who leads, what is applied, which reads are answered
  kRecord,   // what a log makes durable
  kMessage,  // what is delivered or lost
};

class Transcript {
 public:
  // Lines above this level are left out. Returns the level before.
  Level SetLevel(Level level) { return std::exchange(level_, level); }
  bool IsEnabled(Level level) const { return level <= level_; }

  void Add(Level level, std::string line) {
    if (!IsEnabled(level)) return;
    const bool consequence = level == Level::kChange || level == Level::kRecord;
    lines_.push_back((consequence && indent_ ? "  " : "") + std::move(line));
  }

  // What is added until Settled() follows from the message added last, and is indented under it.
  void BeginIndent() { indent_ = level_ == Level::kMessage; }
  void EndIndent() { indent_ = false; }

  std::vector<std::string> TakeLines() { return std::exchange(lines_, {}); }

 private:
  Level level_ = Level::kMessage;
  bool indent_ = false;
  std::vector<std::string> lines_;
};

}  // namespace synod::scenarios

#endif  // SYNOD_TESTS_SCENARIOS_TRANSCRIPT_H_
