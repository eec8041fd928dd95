// The `tls` commands, which keep CAs and their certificates in a directory. None of them connects
// to a server. A command changes no file unless it can create all of its certificates.
#include <sys/stat.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <functional>
#include <iostream>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/io_error.h"
#include "common/base/parse.h"
#include "common/base/random.h"
#include "common/base/status_macros.h"
#include "common/config/user_file.h"
#include "common/process/directory_lock.h"
#include "common/process/private_files.h"
#include "common/tls/issuer.h"
#include "common/tls/revocation_list.h"
#include "services/storage/env.h"
#include "services/tools/ctl/commands/atomic_file_writer.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/output/json.h"

namespace synod::ctl {
namespace {

constexpr char kClientCaName[] = "ca";
constexpr char kPeerCaName[] = "peer-ca";
constexpr char kRevocationListName[] = "revoked.crl";  // Has one list for each CA.
constexpr absl::Duration kDay = absl::Hours(24);
constexpr int kLeafDays = 365;

struct TlsArguments {
  std::vector<std::string> names;
  std::string dir = ".";
  std::string client_ca;  // Empty for the default in `dir`.
  std::string peer_ca;
  std::vector<std::string> hosts;
  int days = 0;  // If 0, a renewal chooses.

  std::string PathOf(const std::string& name) const {
    return (std::filesystem::path(dir) / name).lexically_normal();
  }
  Validity validity() const { return {absl::Now(), days * kDay}; }
};

struct PemFile {
  std::string path;
  std::string text;
};
using PemFiles = std::vector<PemFile>;

absl::Status AboutFile(const std::string& path, const absl::Status& status) {
  return status.ok() ? status : WithMessage(status, absl::StrCat(path, ": ", status.message()));
}

// Returns nothing if the file does not exist.
absl::StatusOr<std::optional<std::string>> ReadPemFile(const std::string& path) {
  if (struct stat info{}; stat(path.c_str(), &info) != 0) {
    if (errno == ENOENT) return std::nullopt;
    return IoError(errno, path);
  }
  const absl::StatusOr<std::string> text = ReadUserTextFile(path);
  RETURN_IF_ERROR(AboutFile(path, text.status()));
  return *text;
}

std::string KeyPathOf(const std::string& certificate_path) {
  return std::filesystem::path(certificate_path).replace_extension(".key");
}

absl::StatusOr<KeyPair> ReadCa(const std::string& path) {
  ASSIGN_OR_RETURN(const auto certificate, ReadPemFile(path));
  ASSIGN_OR_RETURN(const auto key, ReadPemFile(KeyPathOf(path)));
  if (!certificate || !key) {
    return absl::NotFoundError(absl::StrCat(certificate ? KeyPathOf(path) : path,
                                            " does not exist; set --dir to the directory of the "
                                            "CA, or create one with 'synodctl tls ca'"));
  }
  RETURN_IF_ERROR(AboutFile(path, SummarizeCertificate(*certificate).status()));
  return KeyPair{ExtractCertificates(*certificate), *key};
}

absl::Status CheckFileName(const std::string& name) {
  if (!name.empty() && name.front() != '.' && !name.contains('/') &&
      std::ranges::none_of(name, absl::ascii_iscntrl)) {
    return absl::OkStatus();
  }
  return absl::InvalidArgumentError(absl::StrCat(
      QuoteValue(name),
      " must be a name without a slash or a leading period; set the directory with --dir"));
}

// Adds STEM.crt and STEM.key. With `keeps_hosts`, the hosts of a replaced certificate remain.
absl::Status AddLeaf(const std::string& stem, CertificateSpec spec, bool keeps_hosts,
                     const KeyPair& ca, PemFiles& files) {
  ASSIGN_OR_RETURN(const auto old_text, ReadPemFile(stem + ".crt"));
  ASSIGN_OR_RETURN(const auto old_key, ReadPemFile(stem + ".key"));
  const absl::StatusOr<CertificateSummary> old = SummarizeCertificate(old_text.value_or(""));
  if (old.ok() && old->is_ca)
    return absl::InvalidArgumentError(stem +
                                      ".crt is a CA, which is never replaced; choose another name");
  // The file may be the key of a CA with another name, or that of encrypted backups.
  if (old_key && !old.ok()) {
    return absl::AlreadyExistsError(
        stem + ".key exists without a certificate; move it away, or choose another name");
  }
  if (keeps_hosts && old.ok() && !old->hosts.empty()) spec.hosts = old->hosts;
  ASSIGN_OR_RETURN(const KeyPair pair, IssueCertificate(spec, &ca));
  files.push_back({stem + ".key", pair.key});
  files.push_back({stem + ".crt", pair.certificate});
  return absl::OkStatus();
}

absl::StatusOr<PemFiles> PlanCas(const TlsArguments& arguments) {
  std::set<std::string> names(arguments.names.begin(), arguments.names.end());
  if (names.empty()) names = {kClientCaName, kPeerCaName};
  PemFiles files;
  for (const std::string& name : names) {
    RETURN_IF_ERROR(CheckFileName(name));
    const std::string stem = arguments.PathOf(name);
    for (const std::string& path : {stem + ".crt", stem + ".key"}) {
      ASSIGN_OR_RETURN(const auto text, ReadPemFile(path));
      if (text) {
        return absl::AlreadyExistsError(
            path + " exists, and a CA is never replaced; choose another name or directory");
      }
    }
    // Verifiers find a CA by its subject, which must differ from that of an earlier CA.
    const std::string subject =
        absl::StrCat("Synod ", name, " ", absl::Hex(static_cast<uint32_t>(RandomNumber())));
    ASSIGN_OR_RETURN(const KeyPair pair, IssueCertificate({.kind = CertificateSpec::Kind::kCa,
                                                           .name = subject,
                                                           .validity = arguments.validity()},
                                                          /*ca=*/nullptr));
    files.push_back({stem + ".key", pair.key});
    files.push_back({stem + ".crt", pair.certificate});
  }
  return files;
}

enum class Holder { kMember, kBalancer, kServer, kClient };

absl::StatusOr<PemFiles> PlanLeaves(Holder holder, const TlsArguments& arguments) {
  const auto read_ca = [&](const std::string& path, const std::string& default_name) {
    return ReadCa(path.empty() ? arguments.PathOf(default_name + ".crt") : path);
  };
  ASSIGN_OR_RETURN(const KeyPair client_ca, read_ca(arguments.client_ca, kClientCaName));
  KeyPair peer_ca;
  if (holder == Holder::kMember) {
    ASSIGN_OR_RETURN(peer_ca, read_ca(arguments.peer_ca, kPeerCaName));
  }

  const bool keeps_hosts = holder != Holder::kClient && arguments.hosts.empty();
  PemFiles files;
  for (const std::string& name : arguments.names) {
    RETURN_IF_ERROR(CheckFileName(name));
    CertificateSpec spec{.name = name, .validity = arguments.validity()};
    for (const std::string& list : arguments.hosts) spec.hosts.insert_range(SplitList(list));
    const std::string path = arguments.PathOf(name);
    if (holder == Holder::kServer || holder == Holder::kClient) {
      if (holder == Holder::kServer && spec.hosts.empty()) spec.hosts = {name};
      RETURN_IF_ERROR(AddLeaf(path, spec, keeps_hosts, client_ca, files));
      continue;
    }
    // A machine gets a directory with all that it needs.
    spec.hosts.insert(name);
    RETURN_IF_ERROR(AddLeaf(path + "/server", spec, keeps_hosts, client_ca, files));
    files.push_back({path + "/ca.crt", client_ca.certificate});
    if (holder != Holder::kMember) continue;
    RETURN_IF_ERROR(AddLeaf(path + "/peer", spec, keeps_hosts, peer_ca, files));
    files.push_back({path + "/peer-ca.crt", peer_ca.certificate});
  }
  return files;
}

// Returns the files with `extension` in `dir`, and in its subdirectories down to `depth`.
absl::StatusOr<std::set<std::string>> ListPemFiles(const std::string& dir, const char* extension,
                                                   int depth) {
  std::set<std::string> paths;
  std::error_code error;
  for (std::filesystem::recursive_directory_iterator entry(dir, error), end; !error && entry != end;
       entry.increment(error)) {
    if (entry.depth() == depth) entry.disable_recursion_pending();
    if (entry->path().extension() == extension) paths.insert(entry->path().lexically_normal());
  }
  if (error) return IoError(error.value(), "cannot list " + dir);
  return paths;
}

// Returns the CAs in `dir` that have a key.
absl::StatusOr<std::vector<KeyPair>> FindCas(const std::string& dir) {
  ASSIGN_OR_RETURN(const auto paths, ListPemFiles(dir, ".crt", /*depth=*/0));
  std::vector<KeyPair> cas;
  for (const std::string& path : paths) {
    const absl::StatusOr<KeyPair> pair = ReadCa(path);
    if (absl::IsNotFound(pair.status())) continue;
    RETURN_IF_ERROR(pair.status());
    if (SummarizeCertificate(pair->certificate)->is_ca) cas.push_back(*pair);
  }
  if (cas.empty()) return absl::NotFoundError(dir + " holds no CA with its key; set --dir");
  return cas;
}

struct CertificateFile {
  std::string text;
  CertificateSummary summary;
};

absl::StatusOr<CertificateFile> ReadCertificateFile(const std::string& path) {
  ASSIGN_OR_RETURN(const auto text, ReadPemFile(path));
  if (!text) return absl::NotFoundError(path + " does not exist");
  const absl::StatusOr<CertificateSummary> summary = SummarizeCertificate(*text);
  RETURN_IF_ERROR(AboutFile(path, summary.status()));
  return CertificateFile{*text, *summary};
}

// Returns null if none of the `cas` has issued the certificate.
const KeyPair* FindIssuer(const std::vector<KeyPair>& cas, const std::string& certificate) {
  const auto ca = std::ranges::find_if(cas, [&](const KeyPair& candidate) {
    return IsSignedBy(certificate, candidate.certificate);
  });
  return ca == cas.end() ? nullptr : &*ca;
}

// Reads every list in `dir`, including those of other tools.
absl::StatusOr<RevocationList::Serials> ReadRevokedSerials(const std::string& dir) {
  ASSIGN_OR_RETURN(const auto paths, ListPemFiles(dir, ".crl", /*depth=*/0));
  RevocationList::Serials serials;
  for (const std::string& path : paths) {
    ASSIGN_OR_RETURN(const auto list, RevocationList::Load(path));
    const auto current = list->Current();
    serials.insert(current->begin(), current->end());
  }
  return serials;
}

absl::StatusOr<PemFiles> PlanRenewals(const TlsArguments& arguments) {
  ASSIGN_OR_RETURN(const std::vector<KeyPair> cas, FindCas(arguments.dir));
  ASSIGN_OR_RETURN(const RevocationList::Serials revoked, ReadRevokedSerials(arguments.dir));
  const bool renews_all = arguments.names.empty();
  std::set<std::string> paths(arguments.names.begin(), arguments.names.end());
  if (renews_all) {
    ASSIGN_OR_RETURN(paths, ListPemFiles(arguments.dir, ".crt", /*depth=*/1));
  }

  PemFiles files;
  for (const std::string& path : paths) {
    ASSIGN_OR_RETURN(const CertificateFile file, ReadCertificateFile(path));
    const auto& [text, summary] = file;
    if (renews_all && summary.is_ca) continue;
    if (std::ranges::any_of(summary.serials,
                            [&](const auto& serial) { return revoked.contains(serial); })) {
      if (!renews_all)
        return absl::InvalidArgumentError(path +
                                          " is revoked; issue it again, which replaces its key");
      std::cerr << "Note: skipping " << path << ", which is revoked\n";
      continue;
    }
    const KeyPair* const ca = FindIssuer(cas, text);
    if (ca == nullptr)
      return absl::NotFoundError(absl::StrCat("no CA with a key in ", arguments.dir, " has issued ",
                                              path, "; name the files to renew, or set --dir"));
    if (text.find("-----BEGIN") != text.rfind("-----BEGIN"))
      return absl::InvalidArgumentError(
          path + " holds more than one certificate or key, which a renewal would drop");
    Validity validity = arguments.validity();
    if (arguments.days == 0) {
      const absl::Duration previous = summary.not_after - summary.not_before;
      validity.lifetime = std::max(kLeafDays * kDay, absl::Trunc(previous, kDay));
    }
    const absl::StatusOr<std::string> renewed = RenewCertificate(text, validity, *ca);
    RETURN_IF_ERROR(AboutFile(path, renewed.status()));
    files.push_back({path, *renewed});
  }
  if (files.empty()) return absl::NotFoundError(arguments.dir + " holds no certificate to renew");
  return files;
}

// Only the owner can read a key. Everyone who can enter its directory can read a public file.
absl::Status WritePemFile(const PemFile& file, bool is_public) {
  AtomicFileWriter writer(file.path);
  RETURN_IF_ERROR(storage::Env::Posix()->CreateDirs(writer.directory()));
  RETURN_IF_ERROR(writer.Create());
  if (is_public && chmod(writer.temp_path().c_str(), 0644) != 0)
    return IoError(errno, "cannot set the mode of " + writer.temp_path());
  RETURN_IF_ERROR(writer.Write(file.text));
  return writer.Finish();
}

ExitCode FailTlsCommand(const absl::Status& status) {
  return absl::IsInvalidArgument(status) ? Session::FailInput(status) : Session::Fail(status);
}

ExitCode WritePemFiles(const Session& session, const absl::StatusOr<PemFiles>& files) {
  if (!files.ok()) return FailTlsCommand(files.status());
  SetPrivateUmask();
  ResultPrinter result(session.json());
  for (const PemFile& file : *files) {
    const absl::StatusOr<CertificateSummary> summary = SummarizeCertificate(file.text);
    if (const absl::Status status = WritePemFile(file, summary.ok()); !status.ok())
      return Session::Fail(status);
    if (!summary.ok()) continue;
    const std::string date = absl::FormatTime("%F", summary->not_after, absl::UTCTimeZone());
    result.Append("certificates", {{"path", file.path}, {"expires", date}},
                  absl::StrCat("Wrote ", file.path, ", valid until ", date, "\n"));
  }
  return kOk;
}

absl::Status RevokeKeys(const TlsArguments& arguments, ResultPrinter& result) {
  // Concurrent commands would overwrite each other's revocations.
  ASSIGN_OR_RETURN(const DirectoryLock lock, DirectoryLock::Acquire(arguments.dir));
  ASSIGN_OR_RETURN(const std::vector<KeyPair> cas, FindCas(arguments.dir));
  std::map<const KeyPair*, std::vector<std::string>> serials;
  for (const std::string& path : arguments.names) {
    ASSIGN_OR_RETURN(const CertificateFile file, ReadCertificateFile(path));
    if (file.summary.is_ca)
      return absl::InvalidArgumentError(
          path + " is a CA; remove it from the servers' trusted CAs instead");
    const KeyPair* const ca = FindIssuer(cas, file.text);
    if (ca == nullptr) {
      return absl::NotFoundError(
          absl::StrCat("no CA with a key in ", arguments.dir, " has issued ", path, "; set --dir"));
    }
    serials[ca].append_range(file.summary.serials);
  }

  const std::string path = arguments.PathOf(kRevocationListName);
  ASSIGN_OR_RETURN(const std::optional<std::string> previous, ReadPemFile(path));
  if (previous == "")
    return absl::InvalidArgumentError(path + " is empty; restore it from a server's copy");
  std::string lists = previous.value_or("");
  for (const KeyPair& ca : cas) {
    absl::StatusOr<std::string> extended = AddRevocations(lists, serials[&ca], absl::Now(), ca);
    RETURN_IF_ERROR(AboutFile(path, extended.status()));
    lists = *std::move(extended);
  }
  RETURN_IF_ERROR(WritePemFile({path, lists}, /*is_public=*/true));

  for (const std::string& name : arguments.names)
    result.Append("revoked", name, "Revoked all certificates with the key of " + name + "\n");
  result.Add({{"list", path}}, "Wrote " + path +
                                   "; it takes effect on the servers whose --client-crl-file or "
                                   "--peer-crl-file you replace with it\n");
  return absl::OkStatus();
}

void AddTlsDirFlag(CLI::App& command, TlsArguments& arguments) {
  command.add_option("--dir", arguments.dir, "Directory of the CAs and their certificates")
      ->type_name("DIR")
      ->capture_default_str();
}

void AddRevokeCommand(CLI::App& tls, Action& action) {
  const auto arguments = std::make_shared<TlsArguments>();
  CLI::App* const command = tls.add_subcommand(
      "revoke", "Adds the keys of certificates to the revocation list, revoked.crl");
  command->footer(
      "The list covers every certificate with the same key, including those that a renewal has "
      "replaced. Revoke a certificate before you issue it again, because that replaces its key.");
  command->add_option("files", arguments->names, "Certificates (default: only write the list)")
      ->type_name("FILE");
  AddTlsDirFlag(*command, *arguments);
  SetAction(command, action, [arguments](const Session& session) {
    ResultPrinter result(session.json());
    const absl::Status status = RevokeKeys(*arguments, result);
    return status.ok() ? kOk : FailTlsCommand(status);
  });
}

// Adds a subcommand that writes the certificates that `plan` returns.
template <class Plan>
std::pair<CLI::App*, TlsArguments*> AddTlsCommand(CLI::App& tls, Action& action, const char* name,
                                                  const char* description, int days, Plan plan) {
  const auto arguments = std::make_shared<TlsArguments>();
  arguments->days = days;
  CLI::App* const command = tls.add_subcommand(name, description);
  AddTlsDirFlag(*command, *arguments);
  command->add_option("--days", arguments->days, "Lifetime; a certificate never outlasts its CA")
      ->check(CLI::Range(1, 36500).description(""))
      ->capture_default_str();
  SetAction(command, action, [arguments, plan](const Session& session) {
    return WritePemFiles(session, plan(*arguments));
  });
  return {command, arguments.get()};
}

void AddLeafCommand(CLI::App& tls, Action& action, Holder holder, const char* name,
                    const char* description, const char* names_help) {
  const auto [command, arguments] =
      AddTlsCommand(tls, action, name, description, kLeafDays, std::bind_front(PlanLeaves, holder));
  command->add_option("names", arguments->names, names_help)->type_name("NAME")->required();
  command
      ->add_option("--ca", arguments->client_ca,
                   "CA certificate, with a .key file beside it (default: ca.crt in --dir)")
      ->type_name("FILE");
  if (holder == Holder::kMember) {
    command
        ->add_option("--peer-ca", arguments->peer_ca,
                     "Likewise for the peer port (default: peer-ca.crt in --dir)")
        ->type_name("FILE");
  }
  if (holder == Holder::kClient) return;
  command
      ->add_option("--host", arguments->hosts,
                   holder == Holder::kServer ? "Host names and IP addresses (default: the name)"
                                             : "Further host names and IP addresses")
      ->type_name("HOST,...")
      ->allow_extra_args(false);
}

}  // namespace

void AddTlsCommands(CLI::App& app, Action& action) {
  CLI::App& tls =
      *app.add_subcommand("tls", "Issues, renews and revokes certificates")->require_subcommand(1);
  const auto [ca, ca_arguments] = AddTlsCommand(
      tls, action, "ca", "Creates CAs, as NAME.crt and NAME.key", 10 * kLeafDays, PlanCas);
  ca->add_option("names", ca_arguments->names, "Default: ca for clients, and peer-ca for members")
      ->type_name("NAME");
  AddLeafCommand(tls, action, Holder::kMember, "member",
                 "Writes a node's certificates, keys and CA certificates into the directory NAME",
                 "Host names or IP addresses of the nodes");
  AddLeafCommand(tls, action, Holder::kBalancer, "balancer",
                 "Writes a balancer's certificate, key and CA certificate into the directory NAME",
                 "Host names or IP addresses of the balancers");
  AddLeafCommand(tls, action, Holder::kClient, "client",
                 "Issues client certificates, as NAME.crt and NAME.key", "User names");
  AddLeafCommand(tls, action, Holder::kServer, "server",
                 "Issues certificates for other servers, as NAME.crt and NAME.key", "Common names");
  const auto [renew, renew_arguments] =
      AddTlsCommand(tls, action, "renew", "Extends certificates, which keep their names and keys",
                    /*days=*/0, PlanRenewals);
  renew->get_option("--days")->default_str("")->description(
      "Lifetime (default: the previous one, but at least a year)");
  renew
      ->add_option("files", renew_arguments->names,
                   "Certificates (default: all in --dir and its subdirectories, except for CAs and "
                   "revoked ones)")
      ->type_name("FILE");
  AddRevokeCommand(tls, action);
}

}  // namespace synod::ctl
