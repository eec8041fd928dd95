#include "services/store/kv/command/command.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "common/base/bytes.h"
#include "services/store/kv/command/command_fields.h"

namespace synod::kv {
namespace {

constexpr uint8_t kCommandFormatVersion = 4;

// The header fields precede the request and are sorted by tag. Each field consists of a tag and a
// value. kHeaderTagBit is set in every tag. It is never set in the request type, which is the first
// byte after the header. The header thus needs no length or terminator, and an empty header takes
// no space.
constexpr uint8_t kHeaderTagBit = 0x80;
constexpr uint8_t kRequestIdTag = kHeaderTagBit | 1;
constexpr uint8_t kBallotTag = kHeaderTagBit | 2;
constexpr uint8_t kPrincipalTag = kHeaderTagBit | 3;
constexpr uint8_t kMemberTag = kHeaderTagBit | 4;
constexpr uint8_t kSessionTag = kHeaderTagBit | 5;
constexpr uint8_t kClientHashTag = kHeaderTagBit | 6;
constexpr uint8_t kAllowanceTag = kHeaderTagBit | 7;
constexpr uint8_t kValueChecksTag = kHeaderTagBit | 8;
constexpr uint8_t kLeaseGrantsTag = kHeaderTagBit | 9;
constexpr uint8_t kLeaseCheckSlotTag = kHeaderTagBit | 10;
constexpr uint8_t kMinRevisionTag = kHeaderTagBit | 11;

constexpr size_t kTypicalCommandBytes = 255;

struct RequestKinds {  // Maps each request type to the byte that identifies it (field_codec.h).
  template <class T>
  static constexpr uint8_t Of() {
    return static_cast<uint8_t>(KindOf<T>());
  }
};

class Encoder final : public FieldWriter<RequestKinds> {
 public:
  explicit Encoder(const CommandHeader& header) : FieldWriter(kTypicalCommandBytes) {
    AppendFixed<uint8_t>(out_, kCommandFormatVersion);
    if (!header.request_id.empty()) WriteField(kRequestIdTag, header.request_id);
    if (header.ballot_round != 0) {
      std::string ballot;
      AppendFixed(ballot, header.ballot_round);
      AppendFixed(ballot, header.ballot_node.value());
      WriteField(kBallotTag, ballot);
    }
    if (!header.principal.user.empty()) {
      std::string principal;
      AppendFixed(principal, header.principal.revision);
      WriteField(kPrincipalTag, principal + header.principal.user);
    }
    WriteUnlessZero(kMemberTag, header.member.value());
    if (const std::optional<SessionWrite>& write = header.session) {
      AppendFixed(out_, kSessionTag);
      AppendFixed<uint32_t>(out_, 4 * sizeof(uint64_t));
      for (const int64_t number :
           {write->session, write->secret, write->sequence, write->first_incomplete_sequence}) {
        AppendFixed(out_, static_cast<uint64_t>(number));
      }
    }
    WriteUnlessZero(kClientHashTag, header.client_hash);
    WriteUnlessZero(kAllowanceTag, header.allowance);
    if (header.value_checks) {
      std::string checks;
      AppendFixed(checks, static_cast<uint64_t>(header.value_checks->revision));
      for (const ValueChecks::Run& run : header.value_checks->runs) {
        AppendFixed(checks, run.index);
        AppendBytes(checks, run.first_key);
        AppendFixed(checks, static_cast<uint8_t>(run.outcome));
      }
      WriteField(kValueChecksTag, checks);
    }
    if (!header.lease_grants.empty()) {
      std::string grants;
      for (const LeaseGrantId& grant : header.lease_grants) {
        AppendFixed(grants, static_cast<uint64_t>(grant.lease));
        AppendFixed(grants, static_cast<uint64_t>(grant.grant_id));
      }
      WriteField(kLeaseGrantsTag, grants);
    }
    WriteUnlessZero(kLeaseCheckSlotTag, header.lease_check_slot.value());
    WriteUnlessZero(kMinRevisionTag, static_cast<uint64_t>(header.min_revision));
  }

 private:
  void WriteField(uint8_t tag, absl::string_view bytes) {
    AppendFixed(out_, tag);
    AppendBytes(out_, bytes);
  }

  template <class Number>
  void WriteUnlessZero(uint8_t tag, Number number) {
    if (number == 0) return;
    AppendFixed(out_, tag);
    AppendFixed<uint32_t>(out_, sizeof number);
    AppendFixed(out_, number);
  }
};

class Decoder final : public FieldReader<RequestKinds> {
 public:
  explicit Decoder(absl::string_view bytes) : FieldReader(bytes, kMaxTxnDepth) {
    Expect(reader_.ReadFixed<uint8_t>() == kCommandFormatVersion);
  }

  // Decodes the input into `command`. Returns false unless the input is exactly one valid command.
  bool Read(Command& command) {
    ReadHeader(command.header);
    OneOf(command.request);
    return done();
  }

 private:
  void ReadHeader(CommandHeader& header) {
    for (uint8_t last_tag = 0; ok() && (PeekByte() & kHeaderTagBit) != 0;) {
      const auto tag = reader_.ReadFixed<uint8_t>();
      const absl::string_view bytes = reader_.ReadBytes();
      Expect(tag > last_tag && !bytes.empty());
      if (tag == kRequestIdTag) header.request_id = std::string(bytes);
      ByteReader field(bytes);
      if (tag == kBallotTag) {
        header.ballot_round = field.ReadFixed<uint64_t>();
        header.ballot_node = NodeId(field.ReadFixed<uint64_t>());
        Expect(field.done() && header.ballot_round != 0);
      }
      if (tag == kPrincipalTag) {
        header.principal.revision = field.ReadFixed<uint64_t>();
        header.principal.user = std::string(field.remaining());
        Expect(field.ok() && !header.principal.user.empty());
      }
      if (tag == kMemberTag) header.member = NodeId(ReadNonzero<uint64_t>(field));
      if (tag == kSessionTag) {
        SessionWrite& write = header.session.emplace();
        for (int64_t* number :
             {&write.session, &write.secret, &write.sequence, &write.first_incomplete_sequence}) {
          *number = static_cast<int64_t>(field.ReadFixed<uint64_t>());
        }
        Expect(field.done());
      }
      if (tag == kClientHashTag) header.client_hash = ReadNonzero<uint8_t>(field);
      if (tag == kAllowanceTag) header.allowance = ReadNonzero<uint32_t>(field);
      if (tag == kValueChecksTag) ReadValueChecks(field, header.value_checks.emplace());
      if (tag == kLeaseGrantsTag) ReadLeaseGrants(field, header.lease_grants);
      if (tag == kLeaseCheckSlotTag) header.lease_check_slot = Slot(ReadNonzero<uint64_t>(field));
      if (tag == kMinRevisionTag)
        header.min_revision = static_cast<Revision>(ReadNonzero<uint64_t>(field));
      last_tag = tag;
    }
  }

  template <class Number>
  Number ReadNonzero(ByteReader field) {
    const auto number = field.ReadFixed<Number>();
    Expect(field.done() && number != 0);
    return number;
  }

  void ReadValueChecks(ByteReader field, ValueChecks& checks) {
    checks.revision = static_cast<Revision>(field.ReadFixed<uint64_t>());
    while (field.ok() && !field.done()) {
      ValueChecks::Run& run = checks.runs.emplace_back();
      run.index = field.ReadFixed<uint32_t>();
      run.first_key = std::string(field.ReadBytes());
      run.outcome = static_cast<ValueChecks::Outcome>(field.ReadFixed<uint8_t>());
      Expect(run.outcome <= ValueChecks::Outcome::kUnknown);
    }
    Expect(field.ok() && checks.revision > 0 && std::ranges::is_sorted(checks.runs));
  }

  void ReadLeaseGrants(ByteReader field, std::vector<LeaseGrantId>& grants) {
    while (field.ok() && !field.done()) {
      grants.push_back({static_cast<int64_t>(field.ReadFixed<uint64_t>()),
                        static_cast<int64_t>(field.ReadFixed<uint64_t>())});
    }
    Expect(field.ok());
  }

  uint8_t PeekByte() const { return ByteReader(reader_.remaining()).ReadFixed<uint8_t>(); }
};

// Skips the header of a command, and returns the byte that identifies its request.
uint8_t ReadUpToRequest(ByteReader& reader) {
  reader.ReadFixed<uint8_t>();  // The format version.
  while (true) {
    const auto tag = reader.ReadFixed<uint8_t>();  // Zero at the end of the input.
    if ((tag & kHeaderTagBit) == 0) return tag;
    reader.ReadBytes();
  }
}

}  // namespace

uint32_t CommandLimits::AllowanceFor(const Request& request, uint32_t scheduled) const {
  const auto* revocation = std::get_if<LeaseRevokeRequest>(&request);
  int64_t limit = scheduled;
  if (revocation != nullptr && max_revoked_keys > 0)
    limit = revocation->allow_large ? max_revoked_keys : std::min(limit, max_revoked_keys);
  if (std::holds_alternative<ShardRequest>(request)) limit = max_revoked_keys;
  if (std::holds_alternative<AuthRequest>(request)) limit = max_auth_bytes;
  if (std::holds_alternative<ExtendLoginRequest>(request)) limit = max_extended_logins;
  if (std::holds_alternative<AlarmRequest>(request)) limit = max_alarms;
  return static_cast<uint32_t>(limit);
}

std::string EncodeCommand(const Request& request, const CommandHeader& header) {
  Encoder encoder(header);
  encoder.OneOf(request);
  return std::move(encoder).Finish();
}

absl::StatusOr<Command> DecodeCommand(absl::string_view bytes) {
  Command command;
  if (!Decoder(bytes).Read(command)) {
    return absl::InvalidArgumentError("malformed command");
  }
  return command;
}

bool IsDecodable(absl::string_view bytes) {
  Decoder decoder(bytes);
  decoder.ValidateOnly();
  Command unused;
  return decoder.Read(unused);
}

bool MayDiscardHistory(absl::string_view bytes) {
  ByteReader reader(bytes);
  const uint8_t kind = ReadUpToRequest(reader);
  return kind == RequestKinds::Of<CompactRequest>() || kind == RequestKinds::Of<ShardRequest>();
}

absl::string_view PeekKey(absl::string_view bytes) {
  ByteReader reader(bytes);
  const uint8_t kind = ReadUpToRequest(reader);
  if (kind == RequestKinds::Of<PutRequest>()) return reader.ReadBytes();
  if (kind != RequestKinds::Of<TxnRequest>() || reader.ReadFixed<uint32_t>() == 0) return {};
  reader.ReadFixed<uint16_t>();  // Compare::result and Compare::target.
  return reader.ReadBytes();
}

}  // namespace synod::kv
