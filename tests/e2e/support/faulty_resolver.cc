// An LD_PRELOAD library that simulates a DNS outage. While the file named by the environment
// variable FAULTY_RESOLVER_FILE exists, getaddrinfo() resolves only numeric addresses.
#include <dlfcn.h>
#include <netdb.h>
#include <stdlib.h>
#include <unistd.h>

extern "C" int getaddrinfo(const char* host, const char* service, const addrinfo* hints,
                           addrinfo** result) {
  static const auto real_getaddrinfo =
      reinterpret_cast<decltype(&getaddrinfo)>(dlsym(RTLD_NEXT, "getaddrinfo"));
  const char* const file = getenv("FAULTY_RESOLVER_FILE");
  if (file == nullptr || access(file, F_OK) != 0)
    return real_getaddrinfo(host, service, hints, result);
  addrinfo numeric_hints = hints != nullptr ? *hints : addrinfo{};
  numeric_hints.ai_flags |= AI_NUMERICHOST;
  return real_getaddrinfo(host, service, &numeric_hints, result) == 0 ? 0 : EAI_AGAIN;
}
