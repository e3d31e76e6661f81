"""The flags that both worker commands have."""

from __future__ import annotations

import argparse
import math
import os
from collections.abc import Callable, Mapping
from typing import Any

from .._worker.options import CONCURRENCY_MAX, LEASE_SECONDS_MAX, LEASE_SECONDS_MIN, TIMEOUT_SECONDS_MIN

#: The supervisor has two open files for each process, and many systems allow it 1,024.
PROCESSES_MAX = 400
JOBS_PER_PROCESS_MAX = 1_000_000_000


def _count_up_to(highest: int) -> Callable[[str], int]:
    def parse(text: str) -> int:
        if not text.isdecimal() or not 1 <= int(text) <= highest:
            raise argparse.ArgumentTypeError(f"invalid value {text!r}; pass a whole number from 1 to {highest}")
        return int(text)

    return parse


def _seconds_within(lowest: float, highest: float = math.inf) -> Callable[[str], float]:
    def parse(text: str) -> float:
        try:
            seconds = float(text)
        except ValueError:
            seconds = math.nan
        if not math.isfinite(seconds) or not lowest <= seconds <= highest:
            bounds = f"at least {lowest:g}" if highest == math.inf else f"from {lowest:g} to {highest:g}"
            raise argparse.ArgumentTypeError(f"invalid value {text!r}; pass a number of seconds without a unit, {bounds}")
        return seconds

    return parse


def _count_for_supervisor(highest: int, remedy_on_windows: str) -> Callable[[str], int]:
    def parse(text: str) -> int:
        if os.name != "posix":
            raise argparse.ArgumentTypeError(f"it is not supported on Windows; {remedy_on_windows}")
        return _count_up_to(highest)(text)

    return parse


#: By the keywords of `Client.work` that they set.
WORK_FLAGS: dict[str, dict[str, Any]] = {
    "concurrency": {
        "type": _count_up_to(CONCURRENCY_MAX),
        "metavar": "N",
        "help": "the most jobs that each process runs at a time (default: 1)",
    },
    "timeout": {
        "type": _seconds_within(TIMEOUT_SECONDS_MIN),
        "metavar": "SECONDS",
        "help": "an attempt that takes longer times out (default: no limit)",
    },
    "lease": {
        "type": _seconds_within(LEASE_SECONDS_MIN, LEASE_SECONDS_MAX),
        "metavar": "SECONDS",
        "help": "if a process dies, its jobs wait this long at most (default: the queue's lease)",
    },
    "fair": {"action": "store_true", "help": "let the queues take turns, instead of preferring the first"},
    "until_empty": {"action": "store_true", "help": "exit once the queues have no ready, running or delayed job"},
    "until_idle": {"action": "store_true", "help": "exit once no job is due, without waiting for delayed jobs"},
}


def flag_of(keyword: str) -> str:
    return "--" + keyword.replace("_", "-")


def add_worker_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--processes",
        type=_count_for_supervisor(PROCESSES_MAX, "start the command once for each process instead"),
        metavar="N",
        help="run N worker processes, and replace any that dies, or hangs after a timeout (default: work in this process)",
    )
    parser.add_argument(
        "--jobs-per-process",
        type=_count_for_supervisor(JOBS_PER_PROCESS_MAX, "restart the command from time to time instead"),
        metavar="N",
        help="replace each process after N jobs, to free what they have leaked; implies --processes 1 (default: no limit)",
    )
    for keyword, declaration in WORK_FLAGS.items():
        parser.add_argument(flag_of(keyword), default=None, **declaration)


def process_count(values: Mapping[str, Any]) -> int | None:
    """Returns None if the command has no supervisor."""
    count: int | None = values["processes"]
    return 1 if count is None and values["jobs_per_process"] is not None else count


def work_options(values: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the keywords of `Client.work` for the flags that were given."""
    return {keyword: values[keyword] for keyword in WORK_FLAGS if values.get(keyword) is not None}
