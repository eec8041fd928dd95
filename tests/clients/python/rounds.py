"""Helpers that let the Python test clients tolerate node failures."""
import itertools
import os
import time


def retry(work, *failures):
    """Calls `work`, retrying for up to a minute while it raises one of `failures`."""
    end = time.monotonic() + 60
    while True:
        try:
            return work()
        except failures:
            if time.monotonic() > end:
                raise
            time.sleep(0.05)


def rounds(stop_file):
    """Yields a unique name per round until `stop_file` exists (one round if it is None)."""
    for number in itertools.count():
        yield f"{os.getpid()}-{number}"
        print("round done", flush=True)
        if stop_file is None or os.path.exists(stop_file):
            return
