// Keeps SIGTERM, SIGINT and SIGHUP from leaving temporary files and open uploads behind. After the
// cleanup, the signal ends the process as it would have without it. A signal that the program
// ignores, blocks or handles itself is not affected.
//
// The cleanup runs in a signal handler on the thread that created the objects below, so that this
// thread cannot commit files that are being removed. Only one thread at a time may have such
// objects.
#ifndef SYNOD_COMMON_PROCESS_SIGNAL_CLEANUP_H_
#define SYNOD_COMMON_PROCESS_SIGNAL_CLEANUP_H_

#include <string>

namespace synod {

// While the object exists, a signal removes a file, or a directory with its contents. The path need
// not exist. Symbolic links are not followed. The destructor removes nothing.
class RemoveOnSignal {
 public:
  explicit RemoveOnSignal(std::string path);
  ~RemoveOnSignal();
  RemoveOnSignal(const RemoveOnSignal&) = delete;
  RemoveOnSignal& operator=(const RemoveOnSignal&) = delete;

 private:
  const std::string path_;
};

// For a cleanup that a signal handler cannot do. While the object exists, a signal ends the process
// only in the destructor, or after ten seconds. Files are still removed at once. At most one such
// object may exist.
class DelayExitOnSignal {
 public:
  DelayExitOnSignal();
  ~DelayExitOnSignal();
  DelayExitOnSignal(const DelayExitOnSignal&) = delete;
  DelayExitOnSignal& operator=(const DelayExitOnSignal&) = delete;

  // Returns whether a signal is being delayed. Thread-safe.
  static bool HasSignal();
};

}  // namespace synod

#endif  // SYNOD_COMMON_PROCESS_SIGNAL_CLEANUP_H_
