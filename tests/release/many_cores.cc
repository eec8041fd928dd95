// An LD_PRELOAD library that makes nodes and balancers start the threads of a machine with 32
// cores. Other programs, such as the build, still see the real number.
#include <dlfcn.h>
#include <sched.h>

#include <cerrno>
#include <string_view>

extern "C" int sched_getaffinity(pid_t pid, size_t size, cpu_set_t* cpus) {
  static const auto real =
      reinterpret_cast<decltype(&sched_getaffinity)>(dlsym(RTLD_NEXT, "sched_getaffinity"));
  const int result = real(pid, size, cpus);
  const std::string_view program = program_invocation_short_name;
  if (result == 0 && (program == "synod-node" || program == "synod-balancer")) {
    for (int cpu = 0; cpu < 32; ++cpu) CPU_SET_S(cpu, size, cpus);
  }
  return result;
}
