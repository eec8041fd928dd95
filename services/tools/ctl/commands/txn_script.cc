#include "services/tools/ctl/commands/txn_script.h"

#include <map>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "common/etcd/shard_map.h"
#include "etcd/kv.pb.h"

namespace synod::ctl {
namespace {

using etcdserverpb::Compare;
using etcdserverpb::RequestOp;

absl::Status SyntaxError(absl::string_view line, absl::string_view reason) {
  return absl::InvalidArgumentError(absl::StrCat("txn: \"", line, "\": ", reason));
}

// Returns the position of the first ')' at or after `pos`. If a quoted string starts at `pos`, any
// ')' inside it is skipped.
size_t FindClosingParen(absl::string_view line, size_t pos) {
  while (pos < line.size() && absl::ascii_isspace(static_cast<unsigned char>(line[pos]))) ++pos;
  if (pos < line.size() && line[pos] == '"') {
    for (++pos; pos < line.size() && line[pos] != '"'; ++pos) {
      if (line[pos] == '\\') ++pos;
    }
  }
  return line.find(')', pos);
}

absl::StatusOr<Compare> ParseCompare(absl::string_view line) {
  constexpr absl::string_view kUsage =
      "invalid comparison; expected TARGET(\"key\") OP \"value\" where TARGET is mod, create, "
      "version, value or lease, and OP is =, !=, < or >";
  const size_t open_paren = line.find('(');
  if (open_paren == absl::string_view::npos) return SyntaxError(line, kUsage);
  const size_t close_paren = FindClosingParen(line, open_paren + 1);
  if (close_paren == absl::string_view::npos) return SyntaxError(line, kUsage);
  const std::string target(absl::StripAsciiWhitespace(line.substr(0, open_paren)));
  const auto key = SplitWords(line.substr(open_paren + 1, close_paren - open_paren - 1));
  const auto rest = SplitWords(line.substr(close_paren + 1));
  if (!key.ok() || key->size() != 1 || !rest.ok() || rest->size() != 2)
    return SyntaxError(line, kUsage);

  Compare compare;
  compare.set_key((*key)[0]);
  static const auto* const operators =
      new std::map<std::string, Compare::CompareResult>{{"=", Compare::EQUAL},
                                                        {"!=", Compare::NOT_EQUAL},
                                                        {"<", Compare::LESS},
                                                        {">", Compare::GREATER}};
  const auto result = operators->find((*rest)[0]);
  if (result == operators->end()) return SyntaxError(line, kUsage);
  compare.set_result(result->second);

  const std::string& operand = (*rest)[1];
  if (target == "value" || target == "val") {
    compare.set_target(Compare::VALUE);
    compare.set_value(operand);
    return compare;
  }
  int64_t number = 0;
  const bool is_lease = target == "lease";
  const bool is_number =
      is_lease ? absl::SimpleHexAtoi(operand, &number) : absl::SimpleAtoi(operand, &number);
  if (target == "mod" || target == "m") {
    compare.set_target(Compare::MOD);
    compare.set_mod_revision(number);
  } else if (target == "create" || target == "c") {
    compare.set_target(Compare::CREATE);
    compare.set_create_revision(number);
  } else if (target == "version" || target == "ver") {
    compare.set_target(Compare::VERSION);
    compare.set_version(number);
  } else if (is_lease) {
    compare.set_target(Compare::LEASE);
    compare.set_lease(number);
  } else {
    return SyntaxError(line, kUsage);
  }
  if (!is_number) {
    return SyntaxError(line, is_lease ? "the operand is not a hexadecimal lease ID"
                                      : "the operand is not a number");
  }
  return compare;
}

absl::StatusOr<RequestOp> ParseOperation(absl::string_view line) {
  ASSIGN_OR_RETURN(std::vector<std::string> words, SplitWords(line));
  bool prefix = false;
  bool prev_kv = false;
  std::vector<std::string> positional;
  for (std::string& word : words) {
    if (word == "--prefix") {
      prefix = true;
    } else if (word == "--prev-kv") {
      prev_kv = true;
    } else if (absl::StartsWith(word, "--")) {
      return SyntaxError(line, "unsupported flag; only --prefix and --prev-kv are allowed");
    } else {
      positional.push_back(std::move(word));
    }
  }
  constexpr absl::string_view kUsage =
      "invalid request; expected put KEY VALUE, get KEY [END] or del KEY [END]";
  if (positional.size() < 2 || positional.size() > 3) return SyntaxError(line, kUsage);
  if (prefix && positional.size() == 3)
    return SyntaxError(line, "--prefix cannot be used with a range end or with put");
  const std::string begin = prefix ? PrefixStart(positional[1]) : positional[1];
  const std::string end = prefix                   ? PrefixEnd(positional[1])
                          : positional.size() == 3 ? positional[2]
                                                   : "";
  RequestOp operation;
  if (positional[0] == "put" && positional.size() == 3) {
    operation.mutable_request_put()->set_key(positional[1]);
    operation.mutable_request_put()->set_value(positional[2]);
    operation.mutable_request_put()->set_prev_kv(prev_kv);
  } else if (positional[0] == "get") {
    operation.mutable_request_range()->set_key(begin);
    operation.mutable_request_range()->set_range_end(end);
  } else if (positional[0] == "del") {
    operation.mutable_request_delete_range()->set_key(begin);
    operation.mutable_request_delete_range()->set_range_end(end);
    operation.mutable_request_delete_range()->set_prev_kv(prev_kv);
  } else {
    return SyntaxError(line, kUsage);
  }
  return operation;
}

}  // namespace

std::string PrefixStart(std::string prefix) {
  return prefix.empty() ? std::string(1, '\0') : std::move(prefix);
}

std::string PrefixEnd(absl::string_view prefix) {
  const std::string end = etcd::PrefixEnd(prefix);
  return end.empty() ? std::string(1, '\0') : end;
}

absl::StatusOr<std::vector<std::string>> SplitWords(absl::string_view line) {
  std::vector<std::string> words;
  size_t pos = 0;
  while (pos < line.size()) {
    if (absl::ascii_isspace(static_cast<unsigned char>(line[pos]))) {
      ++pos;
      continue;
    }
    const size_t begin = pos;
    if (line[pos] != '"') {
      while (pos < line.size() && !absl::ascii_isspace(static_cast<unsigned char>(line[pos])))
        ++pos;
      words.emplace_back(line.substr(begin, pos - begin));
      continue;
    }
    for (++pos; pos < line.size() && line[pos] != '"'; ++pos) {
      if (line[pos] == '\\') ++pos;
    }
    std::string word;
    if (pos >= line.size() || !absl::CUnescape(line.substr(begin + 1, pos - begin - 1), &word)) {
      return SyntaxError(line, "unterminated quoted string or invalid escape sequence");
    }
    ++pos;
    words.push_back(std::move(word));
  }
  return words;
}

absl::StatusOr<etcdserverpb::TxnRequest> ReadTxn(std::istream& input) {
  etcdserverpb::TxnRequest txn;
  int section = 0;  // 0: comparisons, 1: success operations, 2: failure operations.
  std::string line;
  while (section < 3 && std::getline(input, line)) {
    const absl::string_view text = absl::StripAsciiWhitespace(line);
    if (text.empty()) {
      ++section;
      continue;
    }
    if (section == 0) {
      ASSIGN_OR_RETURN(Compare compare, ParseCompare(text));
      *txn.add_compare() = std::move(compare);
      continue;
    }
    ASSIGN_OR_RETURN(RequestOp operation, ParseOperation(text));
    *(section == 1 ? txn.add_success() : txn.add_failure()) = std::move(operation);
  }
  return txn;
}

}  // namespace synod::ctl
