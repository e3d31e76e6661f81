"""Runs a node in a new temporary directory, and cleans up after it. As a script, it imports nothing from the package.

    _launcher.py EXECUTABLE serve [FLAG...]

A byte on standard input kills the node, and so does the end of the test process, even by `kill -9`. The directory is removed after the
node has exited. The exit code is 0 unless the node has ended by itself.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import threading

POLL_SECONDS = 0.05


def kill_with_children(process: subprocess.Popen[bytes]) -> None:
    """The `pico` of the npm package is a script, whose child is the node. The process must have been started in a session of its own."""
    if sys.platform == "win32":
        if process.poll() is None:
            subprocess.run(["taskkill", "/F", "/T", "/PID", str(process.pid)], capture_output=True)
    else:
        # macOS reports a group that has only zombies as forbidden.
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(process.pid, signal.SIGKILL)


def main(command: list[str]) -> str | None:
    """Returns how the node has failed, or None if it was stopped."""
    parent_id = os.getppid()
    stop = threading.Event()
    signals: list[int] = []

    def wait_for_input() -> None:
        os.read(sys.stdin.fileno(), 1)
        stop.set()

    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda received, _: signals.append(received))
    threading.Thread(target=wait_for_input, daemon=True).start()

    with tempfile.TemporaryDirectory(prefix="pico-testing-") as directory:
        node = subprocess.Popen(command, env={**os.environ, "PICO_DATA_DIR": directory}, stdin=subprocess.DEVNULL, start_new_session=True)
        # A child that the test process has forked keeps standard input open, so the parent is watched too.
        while node.poll() is None and os.getppid() == parent_id and not signals and not stop.is_set():
            stop.wait(POLL_SECONDS)
        code = node.poll()
        # The data is thrown away, so a graceful stop would only take longer.
        kill_with_children(node)
        node.wait()
    if code is None:
        return None
    return f"the node exited with signal {-code}" if code < 0 else f"the node exited with code {code}"


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
