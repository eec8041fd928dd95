// Fuzzes sequences of well-formed calls to all etcd services, over gRPC and JSON, with tokens,
// request IDs and other metadata. The calls run through the real API layer and state machine.
//
// Invariants:
// - Every call gets a well-formed response.
// - A rejected call changes nothing.
// - With authentication on, a call without a valid token fails and changes nothing.
// - A user without permission for a key can neither read nor change it.
// - An acknowledged put is executed, unless it is a retry (same user, request and request ID).
// - A retried write changes nothing.
//
// The first byte of the input selects whether authentication starts enabled. Each call then takes
// four bytes (method, caller, metadata, length) and `length` bytes for the fields of its requests.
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
#include "tests/fuzz/api_client.h"
#include "tests/fuzz/request_generator.h"
#include "tests/fuzz/target.h"

namespace synod::fuzz {
namespace {

constexpr int kMaxCallsPerInput = 40;

// The initial value of the key "secret", which only root and bob may read.
constexpr absl::string_view kSecretValue = "the secret value";

// alice may read and write the keys from "a" to "b". bob may read everything. The caller "" sends
// no token, and "invalid" sends an invalid token.
constexpr std::array<absl::string_view, 8> kCallers = {"root",  "root", "root", "alice",
                                                       "alice", "bob",  "",     "invalid"};

// Bits of a call's metadata byte.
constexpr uint8_t kRequestIdBits = 0x03;  // 0: none
constexpr uint8_t kJsonBit = 0x04;
constexpr uint8_t kMinRevisionBit = 0x08;
constexpr uint8_t kRequireLeaderBit = 0x10;
constexpr uint8_t kNewTokenBit = 0x20;
constexpr uint8_t kRepeatBits = 0xc0;  // both set: the previous call's requests are sent again

// Everything that a call can change.
struct StateSummary {
  explicit StateSummary(const kv::ReadView& view)
      : revision(view.revision()),
        auth_enabled(view.auth().enabled()),
        encoded_auth(view.auth().Encode()),
        other_state(absl::StrCat(view.Hash(0, [] { return false; }).response.hash, " ",
                                 view.compact_revision(), " ",
                                 view.Alarms(kv::AlarmType::kNone).response.alarms.size())) {
    for (const kv::Lease& lease : view.Leases(0, 1000).response) {
      absl::StrAppend(&other_state, " ", lease.id, ":", lease.ttl);
    }
    const auto pairs = view.Range({.key = "secret"}).response.kvs;
    if (!pairs.empty()) secret_revision = pairs.front().mod_revision;
  }
  friend bool operator==(const StateSummary&, const StateSummary&) = default;

  kv::Revision revision;
  kv::Revision secret_revision = 0;
  bool auth_enabled;
  std::string encoded_auth;
  std::string other_state;
};

bool IsOneOf(const ApiCall& call, const std::set<std::string>& names) {
  return names.contains(call.method->descriptor->name());
}

// Returns true if the node executed the request. Watch reports a denial in a response message.
bool WasServed(const ApiCall& call, const ApiResult& result) {
  if (!IsOneOf(call, {"Watch"})) return !result.responses.empty();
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
  void Step(ByteReader& input) {
    const ApiMethod& method = ApiMethods()[input.ReadFixed<uint8_t>() % ApiMethods().size()];
    SentCall sent{.caller = std::string(kCallers[input.ReadFixed<uint8_t>() % kCallers.size()])};
    const auto flags = input.ReadFixed<uint8_t>();
    std::string fields(input.ReadFixed<uint8_t>(), '\0');
    for (char& byte : fields) byte = static_cast<char>(input.ReadFixed<uint8_t>());
    if ((flags & kRepeatBits) == kRepeatBits && !sent_calls_.empty()) {
      sent.call = {sent_calls_.back().call.method, sent_calls_.back().call.requests};
    } else {
      sent.call = GenerateCall(method, fields);
    }
    const StateSummary before(*client_.state());
    AddMetadata(flags, before, sent);
    sent.stream_id = client_.Send(sent.call);
    const ApiResult result = client_.GetResult(sent.call, sent.stream_id);
    const StateSummary after(*client_.state());

    if (before.encoded_auth != after.encoded_auth) has_initial_permissions_ = false;
    CheckAuthorization(sent, result, before, after);
    CheckEffect(sent, result, before, after);
    sent_calls_.push_back(std::move(sent));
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

  ApiResult CallWithText(absl::string_view name, const std::string& text) {
    const ApiMethod& method = FindApiMethod(name);
    auto request = NewMessage(*method.descriptor->input_type());
    SYNOD_CHECK(google::protobuf::TextFormat::ParseFromString(text, request.get())) << text;
    const ApiCall call{&method, {std::move(request)}};
    return client_.GetResult(call, client_.Send(call));
  }

  void RunSetupCall(absl::string_view name, const std::string& text) {
    const ApiResult result = CallWithText(name, text);
    SYNOD_CHECK(result.outcome == ApiResult::Outcome::kOk) << name << ": " << result.error;
  }

  static ApiCall GenerateCall(const ApiMethod& method, absl::string_view fields) {
    ByteReader input(fields);
    ApiCall call{&method};
    do {
      auto request = GenerateRequest(*method.descriptor->input_type(), input);
      // Only a create request is guaranteed to get a response.
      auto* watch = dynamic_cast<etcdserverpb::WatchRequest*>(request.get());
      if (watch != nullptr && call.requests.empty()) watch->mutable_create_request();
      call.requests.push_back(std::move(request));
    } while (method.descriptor->client_streaming() && !input.remaining().empty());
    return call;
  }

  // Tokens are cached until `renew` is set, so the returned token may be stale.
  std::string TokenOf(const std::string& caller, bool renew) {
    if (caller.empty() || caller == "invalid") return caller;
    std::string& token = tokens_[caller];
    if (!token.empty() && !renew) return token;
    const ApiResult result =
        CallWithText("Authenticate", absl::StrCat("name: '", caller, "' password: 'password'"));
    etcdserverpb::AuthenticateResponse response;
    if (!result.responses.empty() && response.ParseFromString(result.responses.front())) {
      token = response.token();
    }
    return token;
  }

  void AddMetadata(uint8_t flags, const StateSummary& state, SentCall& sent) {
    ApiCall& call = sent.call;
    call.use_json = (flags & kJsonBit) != 0 && !call.method->json_path.empty();
    call.token = TokenOf(sent.caller, (flags & kNewTokenBit) != 0);
    if ((flags & kRequestIdBits) != 0) {
      sent.request_id = absl::StrCat("1/", flags & kRequestIdBits);
      call.metadata.emplace_back("synod-request-id", sent.request_id);
    }
    if ((flags & kMinRevisionBit) != 0) {
      const int revision_offset = (flags & kRequireLeaderBit) != 0 ? 1 : 0;
      call.metadata.emplace_back("synod-min-revision",
                                 absl::StrCat(state.revision + revision_offset));
    }
    if ((flags & kRequireLeaderBit) != 0) call.metadata.emplace_back("hasleader", "true");
  }

  void CheckAuthorization(const SentCall& sent, const ApiResult& result, const StateSummary& before,
                          const StateSummary& after) const {
    if (before.auth_enabled && sent.is_anonymous()) {
      SYNOD_CHECK(!WasServed(sent.call, result) ||
                  IsOneOf(sent.call, {"Authenticate", "AuthStatus"}))
          << "an anonymous call succeeded: " << sent.Describe();
      SYNOD_CHECK(may_write_in_background_ || before == after)
          << "an anonymous call changed the state: " << sent.Describe();
    }
    if (has_initial_permissions_ && sent.caller != "root") {
      SYNOD_CHECK(before.secret_revision == after.secret_revision)
          << "a key was changed without permission: " << sent.Describe();
    }
  }

  void CheckEffect(const SentCall& sent, const ApiResult& result, const StateSummary& before,
                   const StateSummary& after) {
    const bool ok = result.outcome == ApiResult::Outcome::kOk;
    // Lock and Campaign write while they wait, and delete their key after they have failed.
    if ((!ok || !result.ended) && IsOneOf(sent.call, {"Lock", "Campaign"})) {
      may_write_in_background_ = true;
    }
    if (may_write_in_background_) return;
    SYNOD_CHECK(result.outcome != ApiResult::Outcome::kRejected || before == after)
        << "a rejected call changed the state: " << sent.Describe() << ": " << result.error;
    if (!ok || !IsOneOf(sent.call, {"Put", "DeleteRange", "Txn", "LeaseGrant", "LeaseRevoke"})) {
      return;
    }
    const auto [entry, is_first_execution] = executed_writes_.try_emplace(
        {before.auth_enabled ? sent.caller : "", sent.request_id, sent.call.method,
         sent.call.requests.front()->SerializeAsString()},
        before.encoded_auth);
    if (is_first_execution || sent.request_id.empty()) {
      SYNOD_CHECK(!IsOneOf(sent.call, {"Put"}) || after.revision == before.revision + 1)
          << "an acknowledged put was not executed: " << sent.Describe();
      // After an auth change, the user may be a new one.
    } else if (entry->second == before.encoded_auth) {
      SYNOD_CHECK(before == after) << "a repeated write ran again: " << sent.Describe();
    }
  }

  // Also checks the watches left open by earlier calls.
  void CheckSecretNotLeaked() {
    for (const SentCall& sent : sent_calls_) {
      if (&sent != &sent_calls_.back() && !IsOneOf(sent.call, {"Watch", "Observe"})) continue;
      if (sent.caller != "alice" && !sent.is_anonymous()) continue;
      for (const std::string& response : client_.GetResult(sent.call, sent.stream_id).responses) {
        SYNOD_CHECK(!absl::StrContains(response, kSecretValue))
            << "a key was read without permission: " << sent.Describe();
      }
    }
  }

  ApiClient client_;
  std::vector<SentCall> sent_calls_;
  std::map<std::string, std::string> tokens_;  // by user
  // Maps each successful write (user, request ID, method, request) to the auth state at that time.
  std::map<std::tuple<std::string, std::string, const ApiMethod*, std::string>, std::string>
      executed_writes_;
  bool has_initial_permissions_ = false;  // authentication is on, with the initial users and roles
  bool may_write_in_background_ = false;
};

void RunApiSequence(absl::string_view bytes) {
  ByteReader input(bytes);
  ApiSequence sequence(/*enable_auth=*/input.ReadFixed<uint8_t>() % 4 != 0);
  for (int i = 0; i < kMaxCallsPerInput && !input.remaining().empty(); ++i) sequence.Step(input);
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

}  // namespace

// Each input starts a server, so the replay test runs fewer mutations than for a parser.
const Target kApiSequences{"api_sequences", RunApiSequence, ApiSequenceSeeds, /*mutations=*/50};

}  // namespace synod::fuzz
