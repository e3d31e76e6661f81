"""Notes the Django transactions that are open before a job, such as a test's. `DjangoJob` cannot, since another hook may come before it."""

from __future__ import annotations

import sys


def count_atomic_blocks() -> dict[object, int]:
    """Returns the number for each connection of this thread. It neither imports nor configures Django."""
    settings = getattr(sys.modules.get("django.conf"), "settings", None)
    connections = getattr(sys.modules.get("django.db"), "connections", None)
    # A program without `DjangoJob` may use a release that lacks `initialized_only`.
    if settings is None or connections is None or not settings.configured or sys.modules["django"].VERSION < (4, 1):
        return {}
    return {connection: len(connection.atomic_blocks) for connection in connections.all(initialized_only=True)}
