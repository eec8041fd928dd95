// Fuzzes sequences of well-formed calls to all etcd services, over gRPC and JSON, with tokens,
// request IDs and other metadata. The calls run through the real API layer and state machine.
//
// Invariants:
// - Every call gets a well-formed response.
// - A rejected call changes nothing.
// - With authentication enabled, a call without a valid token fails and changes nothing.
// - A user without permission for a key can neither read nor change it.
// - An acknowledged put is executed, unless it is a retry (same user, request and request ID).
// - A retried write changes nothing.
//
// The first byte of the input selects whether authentication is initially enabled. The rest of the
// input describes the calls. Each call is encoded as four bytes (method, caller, metadata, length),
// followed by `length` bytes that determine the request fields.
#include <google/protobuf/text_format.h>

#include <array>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/base/random.h"
#include "etcd/auth.pb.h"
#include "etcd/watch.pb.h"
#include "services/store/kv/alarms.h"
#include "services/store/kv/lease_reads.h"
#include "services/store/kv/repair_reads.h"
#include "tests/fuzz/api_client.h"
#include "tests/fuzz/request_generator.h"
#include "tests/fuzz/target.h"

namespace synod::fuzz {
namespace api_sequences {

constexpr int kMaxCallsPerInput = 40;

// The initial value of the key "secret", which only root and bob may read.
constexpr absl::string_view kSecretValue = "the secret value";

// The user alice may read and write the key range ["a", "b"), and bob may read all keys. The caller
// with the empty name sends no token. The caller named "invalid" sends an invalid token.
constexpr std::array<absl::string_view, 8> kCallers = {"root",  "root", "root", "alice",
                                                       "alice", "bob",  "",     "invalid"};

// Bits of a call's metadata byte.
constexpr uint8_t kRequestIdBits = 0x03;  // if zero, no request ID is sent
constexpr uint8_t kJsonBit = 0x04;
constexpr uint8_t kMinRevisionBit = 0x08;
constexpr uint8_t kRequireLeaderBit = 0x10;
constexpr uint8_t kRenewTokenBit = 0x20;
constexpr uint8_t kResendBits = 0xc0;  // if both are set, resend the previous call's requests

// Summarizes all state that a call can change, for comparison before and after the call.
struct StateSummary {
  explicit StateSummary(const kv::ReadView& view)
      : revision(view.revision()),
        auth_enabled(view.auth().enabled()),
        encoded_auth(view.auth().Encode()),
        other_state(absl::StrCat(kv::HashStore(view, 0, {[] { return false; }}).value().hash, " ",
                                 view.compact_revision(), " ",
                                 view.alarms().List(kv::AlarmType::kNone).size())) {
    for (const kv::Lease& lease : kv::ListLeases(view, 0, 1000).value()) {
      absl::StrAppend(&other_state, " ", lease.id, ":", lease.ttl);
    }
    const auto secret_kvs = view.Range({.key = "secret"}).value().kvs;
    if (!secret_kvs.empty()) secret_revision = secret_kvs.front().mod_revision;
  }
  friend bool operator==(const StateSummary&, const StateSummary&) = default;

  kv::Revision revision;
  kv::Revision secret_revision = 0;  // mod_revision of the key "secret"
  bool auth_enabled;
  std::string encoded_auth;
  std::string other_state;  // store hash, compaction revision, alarm count and leases
};

bool IsMethodOneOf(const ApiCall& call, const std::set<std::string>& names) {
  return names.contains(std::string(call.method->descriptor->name()));
}

// Returns true if the node executed the request. Watch is a special case, because it reports a
// permission error in a response message.
bool WasServed(const ApiCall& call, const ApiResult& result) {
  if (!IsMethodOneOf(call, {"Watch"})) return !result.responses.empty();
  for (const std::string& bytes : result.responses) {
    etcdserverpb::WatchResponse response;
    SYNOD_CHECK(response.ParseFromString(bytes));
    if ((response.created() && !response.canceled()) || !response.events().empty()) return true;
  }
  return false;
}

class ApiSequence {
 public:
  explicit ApiSequence(bool enable_auth) {
    RunSetupCall("Put", absl::StrCat("key: 'secret' value: '", kSecretValue, "'"));
    RunSetupCall("LeaseGrant", "ID: 1 TTL: 60");
    for (const char* name : {"root", "alice", "bob"}) {
      RunSetupCall("UserAdd", absl::StrCat("name: '", name, "' password: 'password'"));
      RunSetupCall("RoleAdd", absl::StrCat("name: '", name, "'"));
      RunSetupCall("UserGrantRole", absl::StrCat("user: '", name, "' role: '", name, "'"));
    }
    RunSetupCall("RoleGrantPermission",
                 "name: 'alice' perm { permType: READWRITE key: 'a' range_end: 'b' }");
    RunSetupCall("RoleGrantPermission", R"(name: 'bob' perm { key: '\0' range_end: '\0' })");
    if (enable_auth) RunSetupCall("AuthEnable", "");
    has_initial_permissions_ = enable_auth;
  }

  // Makes the next call that `input` describes, and checks the invariants.
  void RunNextCall(ByteReader& input) {
    const ApiMethod& method = ApiMethods()[input.ReadFixed<uint8_t>() % ApiMethods().size()];
    SentCall sent_call{.caller =
                           std::string(kCallers[input.ReadFixed<uint8_t>() % kCallers.size()])};
    const auto metadata_bits = input.ReadFixed<uint8_t>();
    std::string fields(input.ReadFixed<uint8_t>(), '\0');
    for (char& byte : fields) byte = static_cast<char>(input.ReadFixed<uint8_t>());
    if ((metadata_bits & kResendBits) == kResendBits && !sent_calls_.empty()) {
      sent_call.call = {sent_calls_.back().call.method, sent_calls_.back().call.requests};
    } else {
      sent_call.call = GenerateCall(method, fields);
    }
    const StateSummary before(*client_.state());
    AddMetadata(metadata_bits, before, sent_call);
    sent_call.stream_id = client_.Send(sent_call.call);
    const ApiResult result = client_.GetResult(sent_call.call, sent_call.stream_id);
    const StateSummary after(*client_.state());

    if (before.encoded_auth != after.encoded_auth) has_initial_permissions_ = false;
    CheckAuthorization(sent_call, result, before, after);
    CheckEffect(sent_call, result, before, after);
    sent_calls_.push_back(std::move(sent_call));
    if (has_initial_permissions_) CheckSecretNotLeaked();
  }

 private:
  struct SentCall {
    std::string caller;
    ApiCall call = {};
    std::string request_id = {};
    int32_t stream_id = 0;

    bool is_anonymous() const { return call.token.empty() || caller == "invalid"; }
    std::string Describe() const {
      return absl::StrCat(call.method->grpc_path, " by '", caller, "' with ID '", request_id,
                          "': ", call.requests.front()->ShortDebugString().substr(0, 500));
    }
  };

  ApiResult CallWithTextProto(absl::string_view name, const std::string& text) {
    const ApiMethod& method = FindApiMethod(name);
    auto request = NewMessage(*method.descriptor->input_type());
    SYNOD_CHECK(google::protobuf::TextFormat::ParseFromString(text, request.get())) << text;
    const ApiCall call{&method, {std::move(request)}};
    return client_.GetResult(call, client_.Send(call));
  }

  void RunSetupCall(absl::string_view name, const std::string& text) {
    const ApiResult result = CallWithTextProto(name, text);
    SYNOD_CHECK(result.outcome == ApiResult::Outcome::kOk) << name << ": " << result.error;
  }

  static ApiCall GenerateCall(const ApiMethod& method, absl::string_view fields) {
    ByteReader input(fields);
    ApiCall call{&method};
    do {
      auto request = GenerateRequest(*method.descriptor->input_type(), input);
      // Start every watch stream with a create request, because only that request type is
      // guaranteed to get a response.
      auto* watch = dynamic_cast<etcdserverpb::WatchRequest*>(request.get());
      if (watch != nullptr && call.requests.empty()) watch->mutable_create_request();
      call.requests.push_back(std::move(request));
    } while (method.descriptor->client_streaming() && !input.remaining().empty());
    return call;
  }

  // Returns the caller's cached auth token, which may be stale. Authenticates first if there is no
  // cached token or if `renew` is true.
  std::string GetToken(const std::string& caller, bool renew) {
    if (caller.empty() || caller == "invalid") return caller;
    std::string& token = tokens_[caller];
    if (!token.empty() && !renew) return token;
    const ApiResult result = CallWithTextProto(
        "Authenticate", absl::StrCat("name: '", caller, "' password: 'password'"));
    etcdserverpb::AuthenticateResponse response;
    if (!result.responses.empty() && response.ParseFromString(result.responses.front())) {
      token = response.token();
    }
    return token;
  }

  void AddMetadata(uint8_t metadata_bits, const StateSummary& state, SentCall& sent_call) {
    ApiCall& call = sent_call.call;
    call.use_json = (metadata_bits & kJsonBit) != 0 && !call.method->json_path.empty();
    call.token = GetToken(sent_call.caller, (metadata_bits & kRenewTokenBit) != 0);
    if ((metadata_bits & kRequestIdBits) != 0) {
      sent_call.request_id = absl::StrCat("1/", metadata_bits & kRequestIdBits);
      call.metadata.emplace_back("synod-request-id", sent_call.request_id);
    }
    if ((metadata_bits & kMinRevisionBit) != 0) {
      const int revision_offset = (metadata_bits & kRequireLeaderBit) != 0 ? 1 : 0;
      call.metadata.emplace_back("synod-min-revision",
                                 absl::StrCat(state.revision + revision_offset));
    }
    if ((metadata_bits & kRequireLeaderBit) != 0) call.metadata.emplace_back("hasleader", "true");
  }

  void CheckAuthorization(const SentCall& sent_call, const ApiResult& result,
                          const StateSummary& before, const StateSummary& after) const {
    if (before.auth_enabled && sent_call.is_anonymous()) {
      SYNOD_CHECK(!WasServed(sent_call.call, result) ||
                  IsMethodOneOf(sent_call.call, {"Authenticate", "AuthStatus"}))
          << "an anonymous call succeeded: " << sent_call.Describe();
      SYNOD_CHECK(may_write_in_background_ || before == after)
          << "an anonymous call changed the state: " << sent_call.Describe();
    }
    if (has_initial_permissions_ && sent_call.caller != "root") {
      SYNOD_CHECK(before.secret_revision == after.secret_revision)
          << "a key was changed without permission: " << sent_call.Describe();
    }
  }

  void CheckEffect(const SentCall& sent_call, const ApiResult& result, const StateSummary& before,
                   const StateSummary& after) {
    const bool ok = result.outcome == ApiResult::Outcome::kOk;
    // A Lock or Campaign call can write at any time while it waits, and it deletes its key after a
    // failure. If such a call is pending or has failed, later state changes can no longer be
    // attributed to the current call.
    if ((!ok || !result.ended) && IsMethodOneOf(sent_call.call, {"Lock", "Campaign"})) {
      may_write_in_background_ = true;
    }
    if (may_write_in_background_) return;
    SYNOD_CHECK(result.outcome != ApiResult::Outcome::kRejected || before == after)
        << "a rejected call changed the state: " << sent_call.Describe() << ": " << result.error;
    if (!ok || !IsMethodOneOf(sent_call.call,
                              {"Put", "DeleteRange", "Txn", "LeaseGrant", "LeaseRevoke"})) {
      return;
    }
    const auto [entry, is_first_execution] = executed_writes_.try_emplace(
        {before.auth_enabled ? sent_call.caller : "", sent_call.request_id, sent_call.call.method,
         sent_call.call.requests.front()->SerializeAsString()},
        before.encoded_auth);
    if (is_first_execution || sent_call.request_id.empty()) {
      SYNOD_CHECK(!IsMethodOneOf(sent_call.call, {"Put"}) || after.revision == before.revision + 1)
          << "an acknowledged put was not executed: " << sent_call.Describe();
      // Retries are checked only if the auth state is unchanged, because a change may mean that the
      // user was deleted and recreated.
    } else if (entry->second == before.encoded_auth) {
      SYNOD_CHECK(before == after)
          << "a retried write was executed again: " << sent_call.Describe();
    }
  }

  // Checks that the secret value was not sent to alice or to an anonymous caller, either in
  // response to the latest call or on a stream that an earlier call left open.
  void CheckSecretNotLeaked() {
    for (const SentCall& sent_call : sent_calls_) {
      if (&sent_call != &sent_calls_.back() && !IsMethodOneOf(sent_call.call, {"Watch", "Observe"}))
        continue;
      if (sent_call.caller != "alice" && !sent_call.is_anonymous()) continue;
      for (const std::string& response :
           client_.GetResult(sent_call.call, sent_call.stream_id).responses) {
        SYNOD_CHECK(!absl::StrContains(response, kSecretValue))
            << "a key was read without permission: " << sent_call.Describe();
      }
    }
  }

  ApiClient client_;
  std::vector<SentCall> sent_calls_;
  std::map<std::string, std::string> tokens_;  // by user
  // Maps each successful write (user, request ID, method, request) to the encoded auth state at the
  // time of its first execution.
  std::map<std::tuple<std::string, std::string, const ApiMethod*, std::string>, std::string>
      executed_writes_;
  bool has_initial_permissions_ = false;  // auth is enabled and unchanged since setup
  bool may_write_in_background_ = false;
};

void RunApiSequence(absl::string_view bytes) {
  ByteReader input(bytes);
  ApiSequence sequence(/*enable_auth=*/input.ReadFixed<uint8_t>() % 4 != 0);
  for (int i = 0; i < kMaxCallsPerInput && !input.remaining().empty(); ++i)
    sequence.RunNextCall(input);
}

// Returns one seed per method. Each seed alternates between that method and common writes.
std::vector<std::string> ApiSequenceSeeds() {
  constexpr size_t kCallsPerSeed = 16;
  constexpr char kFieldBytes = 24;
  const std::array<const char*, 6> writes = {"Put",         "Put",        "Txn",
                                             "DeleteRange", "LeaseGrant", "LeaseRevoke"};
  Random random(1);
  std::vector<std::string> seeds;
  for (const ApiMethod& tested_method : ApiMethods()) {
    std::string seed(1, static_cast<char>(seeds.size() + 1));
    for (size_t call = 0; call < kCallsPerSeed; ++call) {
      const ApiMethod& method =
          call % 2 == 1 ? tested_method : FindApiMethod(writes[random.Below(writes.size())]);
      seed += {static_cast<char>(&method - ApiMethods().data()), static_cast<char>(random.Next()),
               static_cast<char>(random.Next()), kFieldBytes};
      for (int i = 0; i < kFieldBytes; ++i) seed += static_cast<char>(random.Next());
    }
    seeds.push_back(std::move(seed));
  }
  return seeds;
}

}  // namespace api_sequences

// This target starts a server for every input, so the replay test runs fewer mutations than usual.
const Target kApiSequences{"api_sequences", api_sequences::RunApiSequence,
                           api_sequences::ApiSequenceSeeds,
                           /*mutation_count=*/50};

}  // namespace synod::fuzz
