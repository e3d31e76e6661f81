"""What the tasks of both systems do. Each action adds to the notes of the name that it gets."""

import os
import signal
import time

from notes import note, noted, wait_for_notes


def record(name, value):
    note(name, value)
    return value


def record_time(name):
    note(name, time.time())


def fail(name):
    note(name)
    raise ConnectionError("no route")


def reject(name):
    note(name)
    raise ValueError("no such user")


def meet(name, count):
    """Returns only once that many calls run at the same time."""
    note(name, os.getpid())
    wait_for_notes(name, count)


def hang_once(name):
    note(name, os.getpid())
    if len(noted(name)) == 1:
        time.sleep(600)


def crash_once(name):
    note(name, os.getpid())
    if len(noted(name)) == 1:
        os.kill(os.getpid(), signal.SIGKILL)


def perform(action, *arguments):
    return globals()[action](*arguments)
