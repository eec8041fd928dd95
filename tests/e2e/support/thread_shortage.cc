// An LD_PRELOAD library that simulates an exhausted limit on processes. While the file named by the
// environment variable THREAD_SHORTAGE_FILE exists, no thread can be started. RLIMIT_NPROC would
// not apply to root, and would count the user's other processes.
#include <dlfcn.h>
#include <sys/types.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>

int CreateThread(pthread_t* thread, const pthread_attr_t* attributes, void* (*body)(void*),
                 void* argument) __asm__("pthread_create");

int CreateThread(pthread_t* thread, const pthread_attr_t* attributes, void* (*body)(void*),
                 void* argument) {
  static const auto real =
      reinterpret_cast<decltype(&CreateThread)>(dlsym(RTLD_NEXT, "pthread_create"));
  static const char* const file = std::getenv("THREAD_SHORTAGE_FILE");
  if (file != nullptr && access(file, F_OK) == 0) return EAGAIN;
  return real(thread, attributes, body, argument);
}
