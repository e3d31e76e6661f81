"""Recognizes the reports that a job's output had when this delivery started, so that a replay need not send them again.

The reports that an output has from outside steps are numbered from 0. The server lists a digest for each number, and the worker sends the
numbers of the repeats in place of their values.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass

DIGEST_CHARACTERS = 12


@dataclass
class ReportRange:
    start: int
    #: The number after the last.
    stop: int


class KnownReports:
    """Callers hold the output's lock."""

    def __init__(self, digests: list[str]) -> None:
        #: By digest, the numbers that this delivery has not repeated, with the lowest last.
        self._unused_numbers: dict[str, list[int]] = {}
        #: The repeats since the last call of `take_ranges`.
        self._ranges: list[ReportRange] = []
        for number, digest in reversed(list(enumerate(digests))):
            self._unused_numbers.setdefault(digest, []).append(number)

    def try_repeat(self, encoded: bytes) -> bool:
        """Returns whether the report is a repeat, and notes it if so. Each stored report can be repeated once."""
        numbers = self._unused_numbers.get(hashlib.sha256(encoded).hexdigest()[:DIGEST_CHARACTERS])
        if not numbers:
            return False
        number = numbers.pop()
        if self._ranges and self._ranges[-1].stop == number:
            self._ranges[-1].stop += 1
        else:
            self._ranges.append(ReportRange(number, number + 1))
        return True

    def take_ranges(self) -> list[ReportRange]:
        """Returns the repeats that have been noted, in their order, and forgets them."""
        ranges = self._ranges
        self._ranges = []
        return ranges
