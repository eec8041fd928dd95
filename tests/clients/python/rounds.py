"""What the programs of this folder need to go on while nodes die."""
import itertools
import os
import time


def retry(work, *failures):
    """Repeats what fails in one of these ways."""
    end = time.monotonic() + 60
    while True:
        try:
            return work()
        except failures:
            if time.monotonic() > end:
                raise
            time.sleep(0.05)


def rounds(stop_file):
    """Gives a name for one round, or for as many as the test asks for (../clients.h)."""
    for number in itertools.count():
        yield f"{os.getpid()}-{number}"
        print("round done", flush=True)
        if stop_file is None or os.path.exists(stop_file):
            return
