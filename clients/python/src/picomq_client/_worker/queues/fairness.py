"""Counts a fair worker's jobs by queue. Each free slot goes to the queue with the fewest, and equals take turns."""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Iterable


class Fairness:
    def __init__(self, queues: Iterable[str]) -> None:
        self._lock = threading.Lock()
        #: The number of running jobs of each queue. The queue that was served longest ago comes first.
        self._running = dict.fromkeys(queues, 0)

    def running(self) -> dict[str, int]:
        """Returns the counts, in the order in which equals are served."""
        with self._lock:
            return dict(self._running)

    def order(self) -> list[str]:
        """Returns the queues, beginning with the one that should get the next slot."""
        running = self.running()
        return sorted(running, key=running.__getitem__)

    def note_received(self, queues: Iterable[str]) -> None:
        """Takes the queue of each job in a response."""
        received = Counter(queues)
        with self._lock:
            served = {queue: count + received[queue] for queue, count in self._running.items() if queue in received}
            # The queue with the most jobs has got the last slot. If it kept its place, it would get every slot that is left over.
            for queue in sorted(served, key=served.__getitem__):
                del self._running[queue]
                self._running[queue] = served[queue]

    def note_finished(self, queue: str) -> None:
        with self._lock:
            self._running[queue] -= 1
