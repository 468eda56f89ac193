"""Reports an exception that ends a thread of a test as a failed check.

Any exception counts in a thread that is no daemon. In a daemon only a failed assertion counts, because relays and proxies may break
on the partial messages of a killed node. The threads of libraries are not judged.
"""

import threading
import traceback
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
# The program must exit with 1 if this list is not empty.
failures: list[str] = []


def watch(*assertions: type[Exception]) -> None:
    """`assertions` are the exceptions that count like AssertionError."""
    def report(ended: threading.ExceptHookArgs) -> None:
        files = [frame.filename for frame in traceback.extract_tb(ended.exc_traceback) if frame.filename != threading.__file__]
        is_ours = bool(files) and Path(files[0]).is_file() and Path(files[0]).resolve().is_relative_to(TESTS)
        thread = threading.current_thread()

        if is_ours and (not thread.daemon or isinstance(ended.exc_value, (AssertionError, *assertions))):
            reason = " ".join(f"{thread.name} has raised {ended.exc_value!r}".split())[:900]
            failures.append(reason)
            # Another thread may be in the middle of a line.
            print(f"\nnot ok - no thread fails: {reason}\n", end="", flush=True)
        threading.__excepthook__(ended)

    threading.excepthook = report
