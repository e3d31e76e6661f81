"""Finds PicoMQ's executable. On Debian and macOS, a text editor has the same name."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import threading

from ._launcher import kill_with_children
from ._process import node_environment

VARIABLE = "PICO_EXECUTABLE"
VERSION = re.compile(r"^pico \d+\.\d+\.\d+", re.MULTILINE)
OUTPUT_BYTES_MAX = 4096
QUOTED_CHARACTERS_MAX = 200
#: How long an unknown program on the PATH may hold up the search.
SEARCH_SECONDS_MAX = 15
#: A program that the user has named is probably the right one, and the machine slow.
CHECK_SECONDS_MAX = 60


def find_executable(argument: str | os.PathLike[str] | None, timeout: float) -> str:
    """Takes the argument, or else the variable, or else the first `pico` on the PATH that is PicoMQ."""
    if argument is not None:
        return _checked("executable", os.fspath(argument))
    if os.environ.get(VARIABLE):
        return _checked(VARIABLE, os.environ[VARIABLE])

    lines = [f"PicoMQ's executable is not on the PATH; install the server, and set {VARIABLE} to the path of its pico"]
    found = (shutil.which("pico", path=directory) for directory in os.get_exec_path())
    for path in dict.fromkeys(filter(None, found)):
        problem = _find_problem(path, min(timeout, SEARCH_SECONDS_MAX))
        if problem is None:
            return path
        lines.append(f"skipped {path}, which {problem}")
    raise FileNotFoundError("\n".join(lines))


def _checked(origin: str, name: str) -> str:
    path = shutil.which(name) or name
    problem = _find_problem(path, CHECK_SECONDS_MAX)
    if problem is not None:
        raise FileNotFoundError(f"{origin} is {name!r}, which {problem}; set it to the path of PicoMQ's pico")
    return path


def _find_problem(path: str, timeout: float) -> str | None:
    """Returns None if the program is PicoMQ. It gets no input and a session of its own, so that an editor cannot take the terminal."""
    try:
        process = subprocess.Popen(
            [path, "--version"],
            env=node_environment(),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
    except OSError as error:
        return f"cannot be run ({error.strerror})"

    # Unlike the timeouts of `subprocess`, this one also works while a test has frozen the time.
    timer = threading.Timer(timeout, kill_with_children, [process])
    timer.start()
    with process:
        try:
            assert process.stdout is not None
            output = process.stdout.read(OUTPUT_BYTES_MAX).decode(errors="replace").strip()
        finally:
            timer.cancel()
            kill_with_children(process)
    if VERSION.search(output):
        return None
    printed = repr(output[:QUOTED_CHARACTERS_MAX]) if output else f"nothing within {timeout:g} s"
    return f"may be another program, such as the text editor (--version printed {printed})"
