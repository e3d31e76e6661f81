"""Passes the events of a job's output to the callbacks of `JobHandle.result`.

`on_attempt` tells the caller to discard what it has collected. But only a part of the job then runs again: the code outside steps after a
new start, or one step after it has failed. So the other reports are passed on again from memory. Each goes to its old position, as the
part that runs again gets there. For example, a handler reports "Title", and its step reports "Text". In the next delivery, "Text" is held
back until the handler has made one report. The output has only the numbers of the reports that a replay repeats, so those too come from
memory.
"""

from __future__ import annotations

import copy
import functools
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from ._concurrency.loops import call_back
from ._json import Document


@dataclass(frozen=True)
class _Report:
    #: The step that has made the report, or None if it was made outside steps.
    step: str | None
    value: object = None
    #: Whether this only marks the position of a report that will be made again.
    is_placeholder: bool = False


class ProgressFollower:
    def __init__(
        self, on_progress: Callable[[Any], object] | None, on_attempt: Callable[[int], object] | None, *, skip_repeats: bool
    ) -> None:
        self._on_progress = on_progress
        self._on_attempt = on_attempt
        self._skip_repeats = skip_repeats
        #: The reports since the last call of `on_attempt`.
        self._passed: list[_Report] = []
        #: The reports that are still to be passed on again.
        self._held: deque[_Report] = deque()
        #: The attempt in which each step has last reported. A step that has crashed repeats its number, so this includes `_start_count`.
        self._run_by_step: dict[str, tuple[int, int]] = {}
        #: The reports from outside steps, by the numbers that `repeated` events use.
        self._numbered: list[_Report] = []
        self._start_count = 0

    def follow(self, event: Document) -> None:
        if self._skip_repeats and event.get("repeat") is True:
            return
        if event["type"] == "started":
            self._start_count += 1
            self._start_over(None, event["attempt"])
        elif event["type"] == "step_failed":
            self._start_over(event["step"], event["attempt"])
        elif event["type"] == "repeated":
            for report in self._numbered[event["from"] : event["to"]]:
                self._add_report(report, 0)
        elif event["type"] == "progress" and self._on_attempt is None:
            _call(self._on_progress, event.get("value"))
        elif event["type"] == "progress" and self._on_progress is not None:
            report = _Report(event.get("step"), event.get("value"))
            if report.step is None and event.get("repeat") is not True:
                self._numbered.append(report)
            self._add_report(report, event.get("attempt", 0))

    def release_all(self) -> None:
        """Passes on all reports that are held back. Call it when the job has ended."""
        self._held = deque(report for report in self._held if not report.is_placeholder)
        self._release_next()

    def _add_report(self, report: _Report, attempt: int) -> None:
        if report.step is not None:
            run = (self._start_count, attempt)
            earlier_run = self._run_by_step.get(report.step, run)
            self._run_by_step[report.step] = run
            if earlier_run != run:
                self._start_over(report.step, attempt)
        # If another part of the job reports, the part that ran again is over, although it has made fewer reports than before.
        if self._held and self._held[0].step == report.step:
            self._held.popleft()
        else:
            self.release_all()
        self._pass(report)
        self._release_next()

    def _start_over(self, step: str | None, attempt: int) -> None:
        """Drops the reports of the part that runs again, and begins to pass on the others."""
        reports = [*self._passed, *self._held]
        self._passed = []
        self._held = deque()
        for report in reports:
            if report.step == step:
                self._held.append(_Report(step, is_placeholder=True))
            elif not report.is_placeholder:
                self._held.append(report)
        _call(self._on_attempt, attempt)
        self._release_next()

    def _release_next(self) -> None:
        """Passes on the held reports up to the next that will be made again."""
        while self._held and not self._held[0].is_placeholder:
            self._pass(self._held.popleft())

    def _pass(self, report: _Report) -> None:
        if self._on_progress is not None:
            self._passed.append(report)
            # The callback may change the value, which may be needed again.
            _call(self._on_progress, copy.deepcopy(report.value))


def _call(callback: Callable[[Any], object] | None, value: object) -> None:
    if callback is not None:
        call_back(functools.partial(callback, value), _async_callback_error)


def _async_callback_error() -> Exception:
    return TypeError("a callback of result is async, and nothing awaits it; use result_async")
