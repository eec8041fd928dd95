"""Observes and fails the file operations of child processes.

A seccomp filter suspends a child's system call until a thread of this process lets it continue or
returns an error. Unlike a preloaded library, the filter also sees the calls that the C library
makes internally, such as those of fread(), readdir() and realpath().
"""
import contextlib
import ctypes
import errno
import fcntl
import os
import select
import socket
import stat
import struct
import subprocess
import threading

# Maps each system call to its operation, and to the positions of the arguments that name the file:
# a descriptor, a path, or both. A call with two files is attributed to its destination.
SYSTEM_CALLS = {
    name: (operation, descriptor, path)
    for operation, descriptor, path, names in [
        ("open", None, 0, "open"),
        ("open", 0, 1, "openat"),
        ("create", None, 0, "creat"),
        ("close", 0, None, "close"),
        ("read", 0, None, "read readv pread64 preadv preadv2"),
        ("prefetch", 0, None, "readahead fadvise64"),
        ("map", 4, None, "mmap"),
        ("write", 0, None, "write writev pwrite64 pwritev pwritev2 sendfile"),
        ("write", 2, None, "copy_file_range splice"),
        ("sync", 0, None, "fsync fdatasync syncfs"),
        ("writeback", 0, None, "sync_file_range"),
        ("allocate", 0, None, "fallocate"),
        ("truncate", 0, None, "ftruncate"),
        ("truncate", None, 0, "truncate"),
        ("lock", 0, None, "flock fcntl"),
        ("list", 0, None, "getdents getdents64"),
        ("stat", None, 0, "stat lstat access"),
        ("stat", 0, 1, "newfstatat statx faccessat faccessat2"),
        ("fstat", 0, None, "fstat"),
        ("statfs", None, 0, "statfs"),
        ("fstatfs", 0, None, "fstatfs"),
        ("readlink", None, 0, "readlink"),
        ("readlink", 0, 1, "readlinkat"),
        ("chmod", None, 0, "chmod"),
        ("chmod", 0, None, "fchmod"),
        ("chmod", 0, 1, "fchmodat"),
        ("mkdir", None, 0, "mkdir"),
        ("mkdir", 0, 1, "mkdirat"),
        ("rename", None, 1, "rename"),
        ("rename", 2, 3, "renameat renameat2"),
        ("link", None, 1, "link symlink"),
        ("link", 2, 3, "linkat"),
        ("link", 1, 2, "symlinkat"),
        ("remove", None, 0, "unlink rmdir"),
        ("remove", 0, 1, "unlinkat"),
    ]
    for name in names.split()
}
# The operations that share their system calls with another one.
_VARIANTS = {"create": "open", "fstat": "stat"}

_DEVICE = {"device": errno.EIO}
_READ = _DEVICE | {"resources": errno.ENOMEM}
_LOOKUP = _READ | {"permission": errno.EACCES}
_SPACE = {"space": errno.ENOSPC}
# One error of each class that an operation can return.
ERRORS = {
    "open": _LOOKUP | {"resources": errno.EMFILE},
    "create": _LOOKUP | _SPACE | {"resources": errno.EMFILE},
    "write": _READ | _SPACE | {"permission": errno.EROFS},
    "writeback": _READ | _SPACE,
    "lock": _DEVICE | {"resources": errno.ENOLCK},
    "map": {"resources": errno.ENOMEM},
    "prefetch": _DEVICE,
    **dict.fromkeys(["read", "list", "fstat", "fstatfs"], _READ),
    **dict.fromkeys(["stat", "statfs", "readlink", "chmod", "remove"], _LOOKUP),
    **dict.fromkeys(["sync", "close", "allocate", "truncate"], _DEVICE | _SPACE),
    **dict.fromkeys(["mkdir", "rename", "link"], _LOOKUP | _SPACE),
}

# From <seccomp.h> and <linux/seccomp.h>.
_ALLOW, _NOTIFY, _ERRNO = 0x7FFF0000, 0x7FC00000, 0x00050000
_RECEIVE, _SEND, _SET_FLAGS = 0xC0502100, 0xC0182101, 0x40082104
_CONTINUE = _WAKE_SYNCHRONOUSLY = 1
_REQUEST = struct.Struct("QIIiIQ6Q")
_RESPONSE = struct.Struct("QqiI")
_FIRST_ARGUMENT_IS_NOT_STDERR = struct.pack("IIQQ", 0, 1, 2, 0)  # SCMP_A0(SCMP_CMP_NE, 2)
_AT_FDCWD = -100
_LOCK_COMMANDS = (fcntl.F_SETLK, fcntl.F_SETLKW, fcntl.F_OFD_SETLK, fcntl.F_OFD_SETLKW)

_seccomp = ctypes.CDLL("libseccomp.so.2")
_seccomp.seccomp_init.restype = ctypes.c_void_p
_NUMBERS = {name: _seccomp.seccomp_syscall_resolve_name(name.encode())
            for name in [*SYSTEM_CALLS, "io_uring_setup"]}
_NAMES = {number: name for name, number in _NUMBERS.items()}


def _install_filter(operations, channel):
    """Runs in the child. Sends the descriptor that receives its calls through `channel`."""
    operations = {*operations, *map(_VARIANTS.get, operations)}
    context = ctypes.c_void_p(_seccomp.seccomp_init(_ALLOW))
    for name, (operation, _, _) in SYSTEM_CALLS.items():
        if operation in operations and _NUMBERS[name] >= 0:  # Some exist only on x86.
            # An exiting node drops its last message if the write waits, as it would for _serve().
            condition_count = 1 if name == "write" else 0
            _seccomp.seccomp_rule_add_array(context, _NOTIFY, _NUMBERS[name], condition_count,
                                            _FIRST_ARGUMENT_IS_NOT_STDERR)
    # The operations in a ring would bypass the filter. RocksDB falls back to ordinary reads.
    _seccomp.seccomp_rule_add(context, _ERRNO | errno.ENOSYS, _NUMBERS["io_uring_setup"], 0)
    if _seccomp.seccomp_load(context) != 0:
        raise OSError("cannot install a seccomp filter")
    socket.send_fds(channel, [b"."], [_seccomp.seccomp_notify_fd(context)])


def _decode(thread, name, arguments):
    """Returns the operation and the path of a call, or None if it is not a file operation."""
    operation, descriptor, path_position = SYSTEM_CALLS[name]
    path = ""
    if path_position is not None:
        memory = os.open(f"/proc/{thread}/mem", os.O_RDONLY)
        try:
            path = os.fsdecode(os.pread(memory, 512, arguments[path_position]).partition(b"\0")[0])
        finally:
            os.close(memory)
    if operation == "open" and arguments[path_position + 1] & os.O_CREAT:
        operation = "create"
    if operation == "stat" and not path:
        operation = "fstat"
    if name == "fcntl" and arguments[1] not in _LOCK_COMMANDS:
        return None
    if name == "sync_file_range" and arguments[3] == 0:  # Only probes whether the call exists.
        return None
    if not path.startswith("/"):
        number = _AT_FDCWD if descriptor is None else ctypes.c_int(arguments[descriptor]).value
        link = f"/proc/{thread}/" + ("cwd" if number == _AT_FDCWD else f"fd/{number}")
        # Closing fails only if it writes data back.
        if operation == "close" and not os.lstat(link).st_mode & stat.S_IWUSR:
            return None
        path = os.path.join(os.readlink(link).removesuffix(" (deleted)"), path)
        # A lock file has no data. The kernel would also release its lock despite an error.
        if operation == "close" and os.path.basename(os.path.normpath(path)) == "LOCK":
            return None
    return operation, os.path.normpath(path)


def _serve(channel, decide):
    with channel:
        _, listeners, _, _ = socket.recv_fds(channel, 1, 1, socket.MSG_CMSG_CLOEXEC)
    if not listeners:
        return
    listener = listeners[0]
    with contextlib.suppress(OSError):  # Faster, but needs Linux 6.6.
        fcntl.ioctl(listener, _SET_FLAGS, _WAKE_SYNCHRONOUSLY)
    poller = select.poll()
    poller.register(listener, select.POLLIN)
    while not poller.poll()[0][1] & select.POLLHUP:
        # The ioctls fail if a signal has interrupted the call.
        with contextlib.suppress(OSError):
            request = bytearray(_REQUEST.size)
            fcntl.ioctl(listener, _RECEIVE, request)
            call_id, thread, _, number, _, _, *arguments = _REQUEST.unpack(request)
            try:
                call = _decode(thread, _NAMES[number], arguments)
            except OSError:  # The call has an invalid descriptor or address.
                call = None
            error = decide(*call) if call else 0
            fcntl.ioctl(listener, _SEND,
                        _RESPONSE.pack(call_id, 0, -error, 0 if error else _CONTINUE))
    os.close(listener)


def spawn(command, operations, decide, **options):
    """Like subprocess.Popen(), but intercepts at least the given operations.

    `decide(operation, path)` runs on another thread. It returns the errno with which the call fails
    without any effect, or 0 to let it run.
    """
    ours, theirs = socket.socketpair()
    threading.Thread(target=_serve, args=(ours, decide), daemon=True).start()
    with theirs:
        return subprocess.Popen(
            command, preexec_fn=lambda: _install_filter(operations, theirs), **options)
