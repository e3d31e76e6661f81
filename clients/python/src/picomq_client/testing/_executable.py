"""Finds PicoMQ's executable. On Debian and macOS, a text editor has the same name."""

from __future__ import annotations

import importlib.metadata
import os
import re
import shutil
import subprocess
import threading

from ._launcher import kill_with_children
from ._process import node_environment

VARIABLE = "PICO_EXECUTABLE"
SERVER_PACKAGE = "picomq-server"
FILE_NAME = "pico.exe" if os.name == "nt" else "pico"
VERSION = re.compile(r"^pico \d+\.\d+\.\d+", re.MULTILINE)
OUTPUT_BYTES_MAX = 4096
QUOTED_CHARACTERS_MAX = 200
#: How long an unknown program on the PATH may hold up the search.
SEARCH_SECONDS_MAX = 15
#: A program that the user has named is probably the right one, and the machine slow.
CHECK_SECONDS_MAX = 60


def find_executable(argument: str | os.PathLike[str] | None, timeout: float) -> str:
    """Takes the argument, or else the variable, or else the installed wheel, or else the first `pico` on the PATH that is PicoMQ."""
    if argument is not None:
        return _checked("executable", os.fspath(argument))
    if os.environ.get(VARIABLE):
        return _checked(VARIABLE, os.environ[VARIABLE])
    return _find_in_wheel() or _find_on_path(timeout)


def _find_in_wheel() -> str | None:
    """Asks the installer's list of files, because the environment's scripts are on the PATH only while it is activated."""
    try:
        package = importlib.metadata.distribution(SERVER_PACKAGE)
    except importlib.metadata.PackageNotFoundError:
        return None
    listed = [file.locate() for file in package.files or [] if file.name == FILE_NAME]
    # `pip install --target` moves the scripts here without correcting that list, whose entry may then be another program.
    moved = package.locate_file(f"bin/{FILE_NAME}")
    path = next((os.path.realpath(str(file)) for file in [moved, *listed] if os.path.isfile(str(file))), None)
    remedy = f"install the wheel for this platform again, or set {VARIABLE} to the path of another pico"
    if path is None:
        raise FileNotFoundError(f"{SERVER_PACKAGE} is installed, but its {FILE_NAME} is missing; {remedy}")
    problem = _find_problem(path, CHECK_SECONDS_MAX, diagnosis="does not start")
    if problem is None:
        return path
    if "libstdc++" in problem:
        remedy = "install the C++ library, on Alpine with `apk add libstdc++ libgcc`"
    raise FileNotFoundError(f"{SERVER_PACKAGE} has installed {path}, which {problem}; {remedy}")


def _find_on_path(timeout: float) -> str:
    remedy = f"install the file picomq_server-*.whl of a release for this platform, or set {VARIABLE} to the path of its pico"
    lines = [f"PicoMQ's executable is not on the PATH; {remedy}"]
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


def _find_problem(path: str, timeout: float, diagnosis: str = "may be another program, such as the text editor") -> str | None:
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
    return f"{diagnosis} (--version printed {printed})"
