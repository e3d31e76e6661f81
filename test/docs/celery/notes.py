"""Lists that the processes of workers add to, and that a check reads."""

import json
import os
import time
from pathlib import Path

DIRECTORY = Path(os.environ["NOTES_DIRECTORY"])
# Only a broken check waits this long.
WAIT_SECONDS_MAX = 120


def note(name, value=None):
    with (DIRECTORY / name).open("a") as file:
        file.write(json.dumps(value) + "\n")


def noted(name):
    path = DIRECTORY / name
    return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []


def wait_for_notes(name, count=1):
    wait_until(lambda: len(noted(name)) >= count)
    return noted(name)


def wait_until(condition):
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not condition():
        assert time.monotonic() < deadline, "timed out waiting for a condition"
        time.sleep(0.02)
