"""Runs threads as greenlets on a clock that jumps whenever all of them wait, so that minutes of timeouts take no time."""

import collections
import math
import queue
from dataclasses import dataclass

import greenlet


@dataclass(eq=False)
class _Waiter:
    task: greenlet.greenlet
    condition: object
    deadline: float


class VirtualTime:
    """It can stand in for the module `time`."""

    def __init__(self):
        self._now = 0.0
        self._waiters = []
        self._scheduler = greenlet.getcurrent()

    def monotonic(self):
        return self._now

    def sleep(self, seconds):
        self.wait_until(lambda: False, seconds)

    def wait_until(self, condition, timeout=math.inf):
        """Returns whether the condition is true."""
        self._waiters.append(_Waiter(greenlet.getcurrent(), condition, self._now + timeout))
        self._scheduler.switch()
        return bool(condition())

    def start_thread(self, task):
        self._waiters.append(_Waiter(greenlet.greenlet(task, self._scheduler), lambda: True, self._now))

    def run(self, main):
        """Runs `main`, and the threads that it starts, until it has ended. It raises what any of them raises."""
        task = greenlet.greenlet(main)
        task.switch()
        while not task.dead:
            waiter = next((each for each in self._waiters if each.condition()), None)
            if waiter is None:
                waiter = min(self._waiters, key=lambda each: each.deadline)
                assert waiter.deadline < math.inf, "every thread waits forever"
                self._now = max(self._now, waiter.deadline)
            self._waiters.remove(waiter)
            waiter.task.switch()
        # The garbage collector would otherwise end the remaining threads during a later test.
        for waiter in self._waiters.copy():
            waiter.task.throw()


class VirtualEvent:
    def __init__(self, clock):
        self._clock = clock
        self._is_set = False

    def set(self):
        self._is_set = True

    def wait(self, timeout):
        return self._clock.wait_until(lambda: self._is_set, timeout)


class VirtualQueue:
    def __init__(self, clock):
        self._clock = clock
        self._items = collections.deque()

    def put(self, item):
        self._items.append(item)

    def get(self, timeout):
        if not self._clock.wait_until(lambda: self._items, timeout):
            raise queue.Empty
        return self._items.popleft()
