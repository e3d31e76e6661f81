"""Finds a task by its path. The path comes from a job, so it is only compared, and nothing is ever imported or called to follow it."""

from __future__ import annotations

import importlib
import sys
from collections.abc import Iterable
from types import ModuleType

from django.conf import settings
from django.tasks import Task
from django.utils.module_loading import autodiscover_modules

_tasks_by_path: dict[str, Task] = {}


def declare(task: Task) -> None:
    _tasks_by_path[task.module_path] = task


def import_task_modules(listed: Iterable[str]) -> None:
    """Imports each app's `tasks`, the listed modules, and the URLs, which lead to the tasks that views use."""
    autodiscover_modules("tasks")
    for name in listed:
        importlib.import_module(name)
    urls = getattr(settings, "ROOT_URLCONF", None)
    if isinstance(urls, str) and urls:
        importlib.import_module(urls)


def find_task(path: str) -> Task | None:
    return _tasks_by_path.get(path) or _find_in_loaded_module(path)


def _find_in_loaded_module(path: str) -> Task | None:
    """A task that is declared for another backend can get here through `using(backend=…)` in another process."""
    module = sys.modules.get(path.rpartition(".")[0])
    # `isinstance` and `vars` would make a lazy module or a lazy object load itself.
    if not issubclass(type(module), ModuleType):
        return None
    members = list(object.__getattribute__(module, "__dict__").values())
    return next((member for member in members if issubclass(type(member), Task) and member.module_path == path), None)
