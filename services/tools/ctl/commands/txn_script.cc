#include "services/tools/ctl/commands/txn_script.h"

#include <poll.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <utility>
#include <vector>

#include "absl/algorithm/container.h"
#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "common/base/escaping.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/etcd/shard_map.h"
#include "etcd/kv.pb.h"
#include "services/tools/ctl/cli/misread_words.h"

namespace synod::ctl {
namespace {

using etcdserverpb::Compare;
using etcdserverpb::RequestOp;

// Each empty line advances to the next section.
enum TxnSection { kComparisons, kSuccess, kFailure, kEndOfTxn };

constexpr std::array<absl::string_view, 6> kCurlyQuotes = {"‘", "’", "“", "”", "„", "«"};

struct TxnWord {
  std::string text;
  bool quoted = false;
};

// As in etcdctl, \x takes exactly two digits. CUnescape() would take all digits that follow, so it
// gets the text in pieces that end after such an escape.
absl::StatusOr<std::string> UnescapeWord(absl::string_view text) {
  std::string word;
  while (!text.empty()) {
    size_t end = 0;
    while (end < text.size() && !absl::StartsWith(text.substr(end), "\\x"))
      end += text[end] == '\\' ? 2 : 1;
    const absl::string_view piece = text.substr(0, end + 4);
    std::string bytes;
    if (!absl::CUnescape(piece, &bytes)) {
      return absl::InvalidArgumentError(
          "invalid escape sequence; write a backslash as \\\\, or use single quotes");
    }
    word += bytes;
    text.remove_prefix(piece.size());
  }
  return word;
}

// Removes the next word from `rest`. An unquoted word ends at one of `delimiters`, and a quoted
// word must be followed by one. Otherwise, `"a"b` would be two words, and thus a range of keys.
absl::StatusOr<TxnWord> TakeWord(absl::string_view& rest, absl::string_view quotes,
                                 absl::string_view delimiters) {
  rest = absl::StripLeadingAsciiWhitespace(rest);
  if (rest.empty() || !absl::StrContains(quotes, rest.front())) {
    const absl::string_view text = rest.substr(0, rest.find_first_of(delimiters));
    rest.remove_prefix(text.size());
    if (absl::c_any_of(kCurlyQuotes, [&](auto mark) { return absl::StartsWith(text, mark); })) {
      return absl::InvalidArgumentError(
          "a word starts with a curly quote; put the word in straight quotes");
    }
    return TxnWord{.text = std::string(text)};
  }

  const char quote = rest.front();
  const bool has_escapes = quote == '"';
  size_t end = 1;
  while (end < rest.size() && rest[end] != quote) end += has_escapes && rest[end] == '\\' ? 2 : 1;
  if (end >= rest.size()) return absl::InvalidArgumentError("a closing quote is missing");
  const absl::string_view contents = rest.substr(1, end - 1);
  rest.remove_prefix(end + 1);
  if (!rest.empty() && !absl::StrContains(delimiters, rest.front())) {
    return absl::InvalidArgumentError(
        "text follows a closing quote; put the whole word in double quotes, with \\\" for a quote");
  }

  if (!has_escapes) return TxnWord{.text = std::string(contents), .quoted = true};
  ASSIGN_OR_RETURN(std::string text, UnescapeWord(contents));
  return TxnWord{.text = std::move(text), .quoted = true};
}

// Returns whether an unquoted word contains an attempt at quoting that has no effect in a script.
bool HasIneffectiveQuoting(const TxnWord& word) {
  if (word.quoted) return false;
  return word.text.find_first_of("\"'`\\") != std::string::npos ||
         absl::c_any_of(kCurlyQuotes,
                        [&](auto mark) { return absl::StrContains(word.text, mark); });
}

// Returns whether an unquoted word begins like a mistyped flag or a comment.
bool ResemblesFlagOrComment(const TxnWord& word) {
  return !word.quoted && (word.text.starts_with('-') || word.text.starts_with('#') ||
                          StartsWithTypographicDash(word.text));
}

absl::StatusOr<Compare> ParseCompare(absl::string_view rest) {
  const absl::Status usage = absl::InvalidArgumentError(
      "invalid comparison; expected TARGET(\"key\") OP \"value\" where TARGET is mod, create, "
      "version, value or lease, and OP is =, !=, < or >");
  constexpr absl::string_view kQuotes = "\"'`";  // etcdctl accepts backquotes only here.
  ASSIGN_OR_RETURN(const TxnWord target, TakeWord(rest, "", " \t("));
  rest = absl::StripLeadingAsciiWhitespace(rest);
  if (!absl::ConsumePrefix(&rest, "(")) return usage;
  ASSIGN_OR_RETURN(const TxnWord key, TakeWord(rest, kQuotes, " \t)"));
  rest = absl::StripLeadingAsciiWhitespace(rest);
  if (HasIneffectiveQuoting(key) || !absl::ConsumePrefix(&rest, ")")) return usage;

  Compare compare;
  compare.set_key(key.text);
  rest = absl::StripLeadingAsciiWhitespace(rest);
  const absl::string_view relation = rest.substr(0, rest.find_first_not_of("=!<>"));
  rest.remove_prefix(relation.size());
  if (relation == "=") {
    compare.set_result(Compare::EQUAL);
  } else if (relation == "!=") {
    compare.set_result(Compare::NOT_EQUAL);
  } else if (relation == "<") {
    compare.set_result(Compare::LESS);
  } else if (relation == ">") {
    compare.set_result(Compare::GREATER);
  } else {
    return usage;
  }

  if (rest.empty()) return usage;
  ASSIGN_OR_RETURN(const TxnWord operand, TakeWord(rest, kQuotes, " \t"));
  if (!rest.empty()) return usage;
  if (target.text == "value" || target.text == "val") {
    compare.set_target(Compare::VALUE);
    compare.set_value(operand.text);
    return compare;
  }

  const bool is_lease = target.text == "lease";
  const absl::StatusOr<int64_t> parsed =
      is_lease ? absl::StatusOr<int64_t>(ParseHexId(operand.text)) : ParseInteger(operand.text);
  const int64_t number = parsed.value_or(0);
  if (target.text == "mod" || target.text == "m") {
    compare.set_target(Compare::MOD);
    compare.set_mod_revision(number);
  } else if (target.text == "create" || target.text == "c") {
    compare.set_target(Compare::CREATE);
    compare.set_create_revision(number);
  } else if (target.text == "version" || target.text == "ver") {
    compare.set_target(Compare::VERSION);
    compare.set_version(number);
  } else if (is_lease) {
    compare.set_target(Compare::LEASE);
    compare.set_lease(number);
  } else {
    return usage;
  }
  if (!parsed.ok()) {
    return absl::InvalidArgumentError(is_lease ? "the operand is not a hexadecimal lease ID"
                                               : "the operand is not a number");
  }
  return compare;
}

struct TxnArguments {
  std::vector<TxnWord> words;  // The command, the key, and a value or the end of a range.
  bool prefix = false;
  bool prev_kv = false;
};

absl::StatusOr<TxnArguments> SplitArguments(absl::string_view rest) {
  TxnArguments arguments;
  bool flags_ended = false;
  while (!rest.empty() && arguments.words.size() <= 3) {
    ASSIGN_OR_RETURN(TxnWord word, TakeWord(rest, "\"'", " \t"));
    if (flags_ended || !absl::StartsWith(word.text, "--")) {
      arguments.words.push_back(std::move(word));
    } else if (word.text == "--") {
      flags_ended = true;
    } else if (word.text == "--prefix") {
      arguments.prefix = true;
    } else if (word.text == "--prev-kv") {
      arguments.prev_kv = true;
    } else {
      return absl::InvalidArgumentError(
          "unsupported flag; only --prefix and --prev-kv are allowed, and -- ends the flags");
    }
  }
  return arguments;
}

absl::StatusOr<RequestOp> ParseOperation(absl::string_view line) {
  ASSIGN_OR_RETURN(const TxnArguments arguments, SplitArguments(line));
  const std::vector<TxnWord>& words = arguments.words;
  const bool is_put = words.size() == 3 && words[0].text == "put";
  const bool is_range = (words.size() == 2 || words.size() == 3) &&
                        (words[0].text == "get" || words[0].text == "del");
  if (!is_put && !is_range) {
    return absl::InvalidArgumentError(
        "invalid request; expected put KEY VALUE, get KEY [END] or del KEY [END]");
  }
  if (arguments.prefix && words.size() == 3)
    return absl::InvalidArgumentError("--prefix cannot be used with a range end or with put");

  RequestOp operation;
  std::string key = words[1].text;
  if (is_put) {
    operation.mutable_request_put()->set_key(key);
    operation.mutable_request_put()->set_value(words[2].text);
    operation.mutable_request_put()->set_prev_kv(arguments.prev_kv);
    return operation;
  }

  std::string end;
  if (arguments.prefix) {
    end = PrefixEnd(key);
    key = PrefixStart(std::move(key));
  } else if (words.size() == 3) {
    // One key that was split by accident can form a range that covers most of the store.
    if (HasIneffectiveQuoting(words[1]) || HasIneffectiveQuoting(words[2]) ||
        ResemblesFlagOrComment(words[2])) {
      return absl::InvalidArgumentError(
          "this could be one key or a range; put each whole key in straight double quotes");
    }
    end = words[2].text;
  }
  if (words[0].text == "get") {
    operation.mutable_request_range()->set_key(key);
    operation.mutable_request_range()->set_range_end(end);
  } else {
    operation.mutable_request_delete_range()->set_key(key);
    operation.mutable_request_delete_range()->set_range_end(end);
    operation.mutable_request_delete_range()->set_prev_kv(arguments.prev_kv);
  }
  return operation;
}

absl::Status AddTxnLine(absl::string_view line, int section, etcdserverpb::TxnRequest& txn) {
  if (absl::StrContains(line, '\0'))
    return absl::InvalidArgumentError("the script contains a NUL byte; save it as UTF-8");
  if (absl::StrContains(line, '\r'))
    return absl::InvalidArgumentError("a carriage return is not followed by a line feed");
  if (section >= kEndOfTxn) {
    return absl::InvalidArgumentError(
        "text after the third section; each empty line ends a section, so put exactly one after "
        "the comparisons and one after the success requests");
  }
  if (section == kComparisons) {
    ASSIGN_OR_RETURN(*txn.add_compare(), ParseCompare(line));
    return absl::OkStatus();
  }

  if (section == kFailure && txn.compare().empty()) {
    return absl::InvalidArgumentError(
        "this failure request can never run, because there is no comparison; put exactly one "
        "empty line before the success requests, and none between them");
  }
  ASSIGN_OR_RETURN(RequestOp operation, ParseOperation(line));
  *(section == kSuccess ? txn.add_success() : txn.add_failure()) = std::move(operation);
  return absl::OkStatus();
}

}  // namespace

std::string PrefixStart(std::string prefix) {
  return prefix.empty() ? std::string(1, '\0') : std::move(prefix);
}

std::string PrefixEnd(absl::string_view prefix) {
  const std::string end = etcd::PrefixEnd(prefix);
  return end.empty() ? std::string(1, '\0') : end;
}

absl::StatusOr<std::string> ReadTxnScript(int fd) {
  const bool is_terminal = isatty(fd) == 1;
  std::string script;
  std::string buffer(size_t{64} << 10, '\0');
  int section = kComparisons;
  while (true) {
    const ssize_t size = read(fd, buffer.data(), buffer.size());
    if (size < 0 && errno == EINTR) continue;
    if (size < 0) return absl::ErrnoToStatus(errno, "txn: cannot read the script");
    if (size == 0) {
      // The beginning of a request can be valid too, with a shorter key or value.
      const absl::string_view last_line = absl::string_view(script).substr(script.rfind('\n') + 1);
      if (!script.empty() && absl::StripAsciiWhitespace(last_line).empty()) return script;
      return absl::InvalidArgumentError(
          "txn: the script is empty or lacks its final newline, so it may be truncated");
    }

    const absl::string_view piece(buffer.data(), size);
    absl::StrAppend(&script, piece);
    if (script.size() > kMaxTxnScriptBytes) {
      return absl::InvalidArgumentError(
          absl::StrCat("txn: the script exceeds the limit of ", kMaxTxnScriptBytes >> 20, " MiB"));
    }

    // A terminal returns one line per read. Lines that are already waiting were pasted with the
    // script, and belong to it.
    if (is_terminal && absl::StripAsciiWhitespace(piece).empty() && ++section >= kEndOfTxn) {
      pollfd waiting{.fd = fd, .events = POLLIN, .revents = 0};
      if (poll(&waiting, 1, 0) == 0) return script;
    }
  }
}

absl::StatusOr<etcdserverpb::TxnRequest> ParseTxnScript(absl::string_view script) {
  constexpr size_t kMaxEchoedBytes = 100;
  absl::ConsumePrefix(&script, "\xef\xbb\xbf");  // A byte order mark.

  etcdserverpb::TxnRequest txn;
  int section = kComparisons;
  int line_number = 0;
  for (absl::string_view line : absl::StrSplit(script, '\n')) {
    ++line_number;
    line = absl::StripAsciiWhitespace(line);
    if (line.empty()) {
      ++section;
    } else if (const absl::Status status = AddTxnLine(line, section, txn); !status.ok()) {
      return absl::InvalidArgumentError(absl::StrCat(
          "txn: line ", line_number, ": \"", EscapeForDisplay(line.substr(0, kMaxEchoedBytes)),
          line.size() > kMaxEchoedBytes ? "..." : "", "\": ", status.message()));
    }
  }
  return txn;
}

}  // namespace synod::ctl
