// The get, put, del, txn and compaction commands. Flags and output match etcdctl.
#include <CLI/CLI.hpp>
#include <cerrno>
#include <cstdio>
#include <functional>
#include <iostream>
#include <iterator>
#include <memory>
#include <optional>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/strings/str_cat.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "etcd/kv.grpc.pb.h"
#include "services/tools/ctl/cli/flag_types.h"
#include "services/tools/ctl/client/unary_call.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/commands/txn_script.h"
#include "services/tools/ctl/output/terminal.h"

namespace synod::ctl {
namespace {

using namespace etcdserverpb;  // NOLINT

std::string RangeStart(const RangeFlags& flags) {
  return flags.prefix || flags.from_key ? PrefixStart(flags.key) : flags.key;
}

// Like CallAndPrint(), but rejects an unsupported output format before sending the request.
template <class Request, class Response, class Print>
ExitCode CallKv(const Session& session, UnaryMethod<KV, Request, Response> method,
                const Request& request, Print print) {
  if (session.output_format() == "table") {
    return Session::FailInput(absl::InvalidArgumentError(
        "-w table is not supported by this command; use simple or json"));
  }
  return CallAndPrint<KV>(session, method, request, print);
}

void Print(const mvccpb::KeyValue& kv, bool value_only = false) {
  if (!value_only) std::cout << KeyForStdout(kv.key()) << "\n";
  std::cout << kv.value() << "\n";
}

void Print(const RangeResponse& response, bool value_only = false) {
  for (const auto& kv : response.kvs()) Print(kv, value_only);
}

void Print(const PutResponse& response) {
  std::cout << "OK\n";
  if (response.has_prev_kv()) Print(response.prev_kv());
}

void Print(const DeleteRangeResponse& response) {
  std::cout << response.deleted() << "\n";
  for (const auto& kv : response.prev_kvs()) Print(kv);
}

void Print(const TxnResponse& response) {
  std::cout << (response.succeeded() ? "SUCCESS" : "FAILURE") << "\n";
  for (const ResponseOp& operation : response.responses()) {
    std::cout << "\n";
    if (operation.has_response_range()) Print(operation.response_range());
    if (operation.has_response_put()) Print(operation.response_put());
    if (operation.has_response_delete_range()) Print(operation.response_delete_range());
    if (operation.has_response_txn()) Print(operation.response_txn());
  }
}

struct GetFlags {
  RangeFlags range;
  int64_t limit = 0;
  int64_t revision = 0;
  std::string order;
  std::string sort_by;
  std::string consistency = "l";
  bool keys_only = false;
  bool count_only = false;
  bool value_only = false;
  bool stream = false;
  RangeRequest filters;  // Holds the create and mod revision filters.
};

RangeRequest MakeRangeRequest(const GetFlags& flags) {
  RangeRequest request = flags.filters;
  request.set_key(RangeStart(flags.range));
  request.set_range_end(flags.range.RangeEnd());
  request.set_limit(flags.limit);
  request.set_revision(flags.revision);
  request.set_serializable(flags.consistency == "s");
  request.set_keys_only(flags.keys_only);
  request.set_count_only(flags.count_only);
  if (flags.order == "ASCEND") request.set_sort_order(RangeRequest::ASCEND);
  if (flags.order == "DESCEND") request.set_sort_order(RangeRequest::DESCEND);
  RangeRequest::SortTarget target = RangeRequest::KEY;
  if (!flags.sort_by.empty() &&
      RangeRequest::SortTarget_Parse(flags.sort_by == "MODIFY" ? "MOD" : flags.sort_by, &target)) {
    request.set_sort_target(target);
  }
  return request;
}

// Calls RangeStream and passes each chunk to `on_chunk`. Reading a large range may take arbitrarily
// long, so the command timeout applies to each chunk rather than to the whole RPC. Only gRPC's
// asynchronous API supports such a per-read timeout.
absl::Status ReadRangeStream(const Session& session, KV::Stub& stub, const RangeRequest& request,
                             absl::FunctionRef<void(const RangeResponse&)> on_chunk) {
  grpc::CompletionQueue queue;
  grpc::ClientContext context;
  session.AddToken(context);
  // The value of the tag is irrelevant, because only one operation is pending at a time.
  void* tag = &context;
  bool timed_out = false;
  // Waits for the pending operation and returns whether it succeeded.
  const auto await_operation = [&] {
    bool ok = false;
    if (queue.AsyncNext(&tag, &ok, session.CommandDeadline()) == grpc::CompletionQueue::TIMEOUT) {
      timed_out = true;
      context.TryCancel();
      queue.Next(&tag, &ok);
    }
    return ok;
  };
  const auto reader = stub.AsyncRangeStream(&context, request, &queue, tag);
  RangeStreamResponse chunk;
  for (bool is_open = await_operation(); is_open;) {
    reader->Read(&chunk, tag);
    is_open = await_operation();
    if (is_open) on_chunk(chunk.range_response());
  }
  grpc::Status status;
  reader->Finish(&status, tag);
  await_operation();
  // Use the same error message as gRPC does for an expired deadline.
  return timed_out ? absl::DeadlineExceededError("Deadline Exceeded") : ToAbslStatus(status);
}

// Prints each chunk as it arrives. JSON output is the exception: it is a single object, so it is
// printed when the stream ends.
ExitCode GetStreaming(const Session& session, const GetFlags& flags) {
  const auto channel = session.Connect();
  if (!channel.ok()) return Session::Fail(channel.status());
  RangeResponse merged;
  const auto on_chunk = [&](const RangeResponse& chunk) {
    if (session.json()) {
      merged.MergeFrom(chunk);
    } else {
      Print(chunk, flags.value_only);
    }
  };
  const absl::Status status =
      ReadRangeStream(session, *KV::NewStub(*channel), MakeRangeRequest(flags), on_chunk);
  if (!status.ok()) return Session::Fail(status);
  if (session.json()) std::cout << ToJson(merged) << "\n";
  return kOk;
}

void AddGetCommand(CLI::App& app, Action& action) {
  auto* command = app.add_subcommand("get", "Gets a key or a range of keys");
  const auto flags = std::make_shared<GetFlags>();
  flags->range.AddTo(*command, "range_end");
  command->add_option("--limit", flags->limit, "Maximum number of results");
  command->add_option("--rev", flags->revision, "Revision to read at (default: latest revision)");
  command->add_option("--order", flags->order, "Sort order of the results")
      ->transform(CLI::IsMember({"ASCEND", "DESCEND"}, CLI::ignore_case));
  command->add_option("--sort-by", flags->sort_by, "Field to sort by")
      ->transform(CLI::IsMember({"KEY", "VERSION", "CREATE", "MODIFY", "VALUE"}, CLI::ignore_case));
  command->add_option("--consistency", flags->consistency, "Linearizable (l) or serializable (s)")
      ->check(CLI::IsMember({"l", "s"}));
  command->add_flag("--keys-only", flags->keys_only, "Get only the keys");
  command->add_flag("--count-only", flags->count_only, "Get only the count (requires -w json)");
  command->add_flag("--print-value-only", flags->value_only, "Print only the values");
  command->add_flag("--stream", flags->stream, "Stream the result in chunks, for large ranges");
  const auto add_filter_flag = [&](const char* name, void (RangeRequest::*setter)(int64_t),
                                   const char* help) {
    command->add_option_function<int64_t>(name, std::bind_front(setter, &flags->filters), help);
  };
  add_filter_flag("--min-create-rev", &RangeRequest::set_min_create_revision,
                  "Minimum create revision");
  add_filter_flag("--max-create-rev", &RangeRequest::set_max_create_revision,
                  "Maximum create revision");
  add_filter_flag("--min-mod-rev", &RangeRequest::set_min_mod_revision,
                  "Minimum modification revision");
  add_filter_flag("--max-mod-rev", &RangeRequest::set_max_mod_revision,
                  "Maximum modification revision");
  SetAction(command, action, [flags](const Session& session) {
    if (flags->count_only && !session.json()) {
      return Session::FailInput(absl::InvalidArgumentError("--count-only requires -w json"));
    }
    if (flags->stream) return GetStreaming(session, *flags);
    return CallKv(session, &KV::Stub::Range, MakeRangeRequest(*flags),
                  [&](const RangeResponse& response) { Print(response, flags->value_only); });
  });
}

struct PutFlags {
  std::string key;
  std::optional<std::string> value;
  std::string lease = "0";
  bool prev_kv = false;
  bool ignore_value = false;
  bool ignore_lease = false;
};

// The limit is far above that of a node. It only ends an endless input before memory runs out.
absl::StatusOr<std::string> ReadValueFromStdin() {
  constexpr size_t kMaxValueBytes = size_t{64} << 20;
  std::string value;
  std::string buffer(size_t{64} << 10, '\0');
  while (const size_t size = std::fread(buffer.data(), 1, buffer.size(), stdin)) {
    value.append(buffer, 0, size);
    if (value.size() > kMaxValueBytes)
      return absl::InvalidArgumentError("the value on stdin exceeds the limit of 64 MiB");
  }
  if (std::ferror(stdin) != 0) return absl::ErrnoToStatus(errno, "cannot read the value");
  return value;
}

absl::StatusOr<PutRequest> MakePutRequest(const PutFlags& flags) {
  PutRequest request;
  request.set_key(flags.key);
  if (flags.value) {
    request.set_value(*flags.value);
  } else if (!flags.ignore_value) {
    ASSIGN_OR_RETURN(*request.mutable_value(), ReadValueFromStdin());
  }
  const absl::StatusOr<uint64_t> lease = ParseHexId(flags.lease);
  if (!lease.ok()) {
    return absl::InvalidArgumentError(
        absl::StrCat("--lease: ", QuoteValue(flags.lease), " is not a hexadecimal lease ID"));
  }
  request.set_lease(static_cast<int64_t>(*lease));
  request.set_prev_kv(flags.prev_kv);
  request.set_ignore_value(flags.ignore_value);
  request.set_ignore_lease(flags.ignore_lease);
  return request;
}

void AddPutCommand(CLI::App& app, Action& action) {
  auto* command = app.add_subcommand("put", "Sets the value of a key");
  const auto flags = std::make_shared<PutFlags>();
  command->add_option("key", flags->key, "Key")->required();
  command->add_option("value", flags->value, "Value (read from stdin if omitted)");
  command->add_option("--lease", flags->lease, "Lease ID (in hexadecimal) to attach to the key")
      ->type_name("ID");
  command->add_flag("--prev-kv", flags->prev_kv, "Return the previous key-value pair");
  command->add_flag("--ignore-value", flags->ignore_value, "Keep the key's current value");
  command->add_flag("--ignore-lease", flags->ignore_lease, "Keep the key's current lease");
  SetAction(command, action, [flags](const Session& session) {
    const absl::StatusOr<PutRequest> request = MakePutRequest(*flags);
    if (!request.ok()) return Session::FailInput(request.status());
    return CallKv(session, &KV::Stub::Put, *request,
                  [](const PutResponse& response) { Print(response); });
  });
}

void AddDelCommand(CLI::App& app, Action& action) {
  struct Flags {
    RangeFlags range;
    bool prev_kv = false;
  };
  auto* command = app.add_subcommand("del", "Deletes a key or a range of keys");
  const auto flags = std::make_shared<Flags>();
  flags->range.AddTo(*command, "range_end");
  command->add_flag("--prev-kv", flags->prev_kv, "Return the deleted key-value pairs");
  command->add_flag("--range")->description("Ignored; accepted for etcdctl compatibility");
  SetAction(command, action, [flags](const Session& session) {
    DeleteRangeRequest request;
    request.set_key(RangeStart(flags->range));
    request.set_range_end(flags->range.RangeEnd());
    request.set_prev_kv(flags->prev_kv);
    return CallKv(session, &KV::Stub::DeleteRange, request,
                  [](const DeleteRangeResponse& response) { Print(response); });
  });
}

void AddTxnCommand(CLI::App& app, Action& action) {
  auto* command = app.add_subcommand("txn", "Runs a transaction read from stdin");
  command->footer(
      "The input has three sections, each of which ends at one empty line: comparisons, success "
      "requests and failure requests. Put a key or value with spaces in single or double quotes.");
  SetAction(command, action, [](const Session& session) {
    const absl::StatusOr<std::string> script = ReadTxnScript(fileno(stdin));
    if (!script.ok()) return Session::FailInput(script.status());
    const absl::StatusOr<TxnRequest> request = ParseTxnScript(*script);
    if (!request.ok()) return Session::FailInput(request.status());
    return CallKv(session, &KV::Stub::Txn, *request,
                  [](const TxnResponse& response) { Print(response); });
  });
}

void AddCompactionCommand(CLI::App& app, Action& action) {
  struct Flags {
    int64_t revision = 0;
    bool physical = false;
  };
  auto* command = app.add_subcommand("compaction", "Compacts the event history up to a revision");
  const auto flags = std::make_shared<Flags>();
  command->add_option("revision", flags->revision, "Oldest revision to keep")->required();
  command->add_flag("--physical", flags->physical,
                    "Ignored; accepted for etcdctl compatibility (use 'defrag' to reclaim space)");
  SetAction(command, action, [flags](const Session& session) {
    CompactionRequest request;
    request.set_revision(flags->revision);
    request.set_physical(flags->physical);
    return CallKv(session, &KV::Stub::Compact, request, [&](const CompactionResponse&) {
      std::cout << "compacted revision " << flags->revision << "\n";
    });
  });
}

}  // namespace

void AddKvCommands(CLI::App& app, Action& action) {
  AddGetCommand(app, action);
  AddPutCommand(app, action);
  AddDelCommand(app, action);
  AddTxnCommand(app, action);
  AddCompactionCommand(app, action);
}

}  // namespace synod::ctl
