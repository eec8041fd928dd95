// Annotates gRPC for ThreadSanitizer. gRPC guarantees that the start of an operation happens before
// its callback. ThreadSanitizer cannot see this ordering because Debian's build of gRPC is not
// instrumented.
//
// sanitize.sh preloads this library into every process, including those built without the
// sanitizer.
#include <dlfcn.h>
#include <grpc/grpc.h>

extern "C" {
[[gnu::weak]] void __tsan_acquire(void* address);
[[gnu::weak]] void __tsan_release(void* address);
}

// gRPC 1.51 calls this function when an operation starts.
void grpc_cq_begin_op(grpc_completion_queue* queue, void* tag) {
  static const auto original_function = reinterpret_cast<decltype(&grpc_cq_begin_op)>(
      dlsym(RTLD_NEXT, "_Z16grpc_cq_begin_opP21grpc_completion_queuePv"));
  if (__tsan_release != nullptr) __tsan_release(tag);
  original_function(queue, tag);
}

// gRPC's callback threads call this function to dequeue completed operations.
grpc_event grpc_completion_queue_next(grpc_completion_queue* queue, gpr_timespec deadline,
                                      void* reserved) {
  static const auto original_function = reinterpret_cast<decltype(&grpc_completion_queue_next)>(
      dlsym(RTLD_NEXT, "grpc_completion_queue_next"));
  const grpc_event event = original_function(queue, deadline, reserved);
  if (event.type == GRPC_OP_COMPLETE && __tsan_acquire != nullptr) __tsan_acquire(event.tag);
  return event;
}
