// A library for LD_PRELOAD that simulates a DNS outage. While the file named by the environment
// variable FAULTY_RESOLVER_FILE exists, getaddrinfo() resolves only numeric addresses.
#include <dlfcn.h>
#include <netdb.h>
#include <stdlib.h>
#include <unistd.h>

extern "C" int getaddrinfo(const char* host, const char* service, const addrinfo* hints,
                           addrinfo** result) {
  static const auto next =
      reinterpret_cast<decltype(&getaddrinfo)>(dlsym(RTLD_NEXT, "getaddrinfo"));
  const char* const file = getenv("FAULTY_RESOLVER_FILE");
  if (file == nullptr || access(file, F_OK) != 0) return next(host, service, hints, result);
  addrinfo numeric = hints != nullptr ? *hints : addrinfo{};
  numeric.ai_flags |= AI_NUMERICHOST;
  return next(host, service, &numeric, result) == 0 ? 0 : EAI_AGAIN;
}
