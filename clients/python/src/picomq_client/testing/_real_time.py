"""Keeps the client on the node's clock while a test freezes or moves the time.

With a frozen clock, timeouts would never pass, a jump would end leases, and a delay would count from the wrong day. freezegun's list of
ignored modules is no remedy: it applies to the last five frames of the stack, so it would unfreeze the handlers too.
"""

from __future__ import annotations

import sys
import threading
import time

PACKAGE_PREFIX = "picomq_client."


class _RealTime:
    """Stands in for the module `time`, with its real clocks. The rest is looked up at each use, since gevent may patch `sleep` later."""

    def __init__(self) -> None:
        # freezegun replaces the attributes of modules, but not those of other objects.
        self.monotonic = time.monotonic
        self._offset = time.time() - time.monotonic()

    def time(self) -> float:
        """time-machine changes the function `time.time` itself, so a reference to that would not help."""
        return self._offset + self.monotonic()

    def __getattr__(self, name: str) -> object:
        return getattr(time, name)


_real_time = _RealTime()
_lock = threading.Lock()
_nodes: set[object] = set()


def use_real_time(node: object) -> None:
    """Applies to all clients of the process, because an application creates its own. It lasts until every node has released it."""
    with _lock:
        _nodes.add(node)
        _replace_in_package(time, _real_time)


def release_real_time(node: object) -> None:
    with _lock:
        _nodes.discard(node)
        if not _nodes:
            _replace_in_package(_real_time, time)


def _replace_in_package(old: object, new: object) -> None:
    for name, module in sys.modules.copy().items():
        if name.startswith(PACKAGE_PREFIX) and name != __name__ and vars(module).get("time") is old:
            vars(module)["time"] = new
