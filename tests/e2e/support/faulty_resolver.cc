// An LD_PRELOAD library that simulates a DNS outage. While the file named by the environment
// variable FAULTY_RESOLVER_FILE exists, getaddrinfo() resolves only numeric addresses. If
// HUNG_RESOLVER_FILE is set instead, the lookup of a name creates that file and never returns.
//
// If RESOLVER_RECORDS_DIR is set, a name that ends in ".test" resolves to the address in the file
// of that name, and does not exist without the file.
#include <dlfcn.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdlib.h>
#include <unistd.h>

#include <fstream>
#include <string>

extern "C" int getaddrinfo(const char* host, const char* service, const addrinfo* hints,
                           addrinfo** result) {
  static const auto real_getaddrinfo =
      reinterpret_cast<decltype(&getaddrinfo)>(dlsym(RTLD_NEXT, "getaddrinfo"));
  if (const char* const records = getenv("RESOLVER_RECORDS_DIR");
      records != nullptr && host != nullptr && std::string(host).ends_with(".test")) {
    std::string address;
    std::ifstream(std::string(records) + "/" + host) >> address;
    return address.empty() ? EAI_NONAME : real_getaddrinfo(address.c_str(), service, hints, result);
  }
  const char* const file = getenv("FAULTY_RESOLVER_FILE");
  const char* const hung_file = getenv("HUNG_RESOLVER_FILE");
  if (hung_file == nullptr && (file == nullptr || access(file, F_OK) != 0))
    return real_getaddrinfo(host, service, hints, result);
  addrinfo numeric_hints = hints != nullptr ? *hints : addrinfo{};
  numeric_hints.ai_flags |= AI_NUMERICHOST;
  if (real_getaddrinfo(host, service, &numeric_hints, result) == 0) return 0;
  const bool needs_lookup = hints == nullptr || (hints->ai_flags & AI_NUMERICHOST) == 0;
  if (hung_file == nullptr || !needs_lookup) return EAI_AGAIN;
  close(creat(hung_file, 0600));
  while (true) pause();
}
