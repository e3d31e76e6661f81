"""Loads and runs the `module:attribute` that `picomq-worker` is given."""

from __future__ import annotations

import asyncio
import importlib
import inspect
import os
import sys
from collections.abc import Callable, Mapping
from typing import Any, cast

from .._queue.queue import Queue
from .._worker.callbacks import check_handler, mismatch_of
from .._worker.command_defaults import command_defaults
from .._worker.options import WorkOptions
from .._worker.running import run_worker
from .arguments import flag_of

EXAMPLE = 'handlers = {pico.queue("emails"): send_email}'


class UnusableTarget(Exception):
    """Its message says all that the user needs, so it is printed without a traceback."""


def load_target(target: str) -> object:
    module_name, _, attribute = target.partition(":")
    # A script in the environment's `bin` has that directory on its path, and not the working directory.
    if os.getcwd() not in sys.path:
        sys.path.insert(0, os.getcwd())
    _set_up_django()
    try:
        value: object = importlib.import_module(module_name)
    except ModuleNotFoundError as error:
        # If one of the module's own imports has failed, the traceback shows which.
        if not f"{module_name}.".startswith(f"{error.name}."):
            raise
        remedy = "name it as an import does, without .py, and run the command in its directory or set PYTHONPATH"
        raise UnusableTarget(f"the module {module_name!r} was not found in {os.getcwd()}; {remedy}") from None
    for name in attribute.split("."):
        if not hasattr(value, name):
            raise UnusableTarget(f"the module {module_name!r} has no attribute {attribute!r}; define it, as in {EXAMPLE}")
        value = getattr(value, name)
    return value


def run_target(target: str, value: object, options: dict[str, Any]) -> None:
    if isinstance(value, Mapping):
        _run_handlers(target, value, options)
    elif callable(value) and mismatch_of(value, argument_count=0) is None:
        _run_function(target, value, options)
    else:
        raise UnusableTarget(f"{target} is {value!r}; name a dict such as {EXAMPLE}, or a function without arguments that calls work")


def _set_up_django() -> None:
    if os.environ.get("DJANGO_SETTINGS_MODULE"):
        importlib.import_module("django").setup()
        from ..django import DjangoJob
        from ..django._transactions import TransactionGuard

        command_defaults.around = DjangoJob
        command_defaults.create_step_guard = TransactionGuard


def _run_handlers(target: str, handlers: Mapping[Any, Any], options: dict[str, Any]) -> None:
    by_name = {}
    for queue, handler in handlers.items():
        if not isinstance(queue, Queue):
            raise UnusableTarget(f"{target} has the key {queue!r}; use the queue's handle, which knows its server, as in {EXAMPLE}")
        if queue.name in by_name:
            raise UnusableTarget(f"{target} has the queue {queue.name!r} twice; give each queue one handler")
        try:
            check_handler(f"the handler of {queue.name!r}", handler)
        except TypeError as error:
            raise UnusableTarget(str(error)) from None
        by_name[queue.name] = handler
    if not by_name:
        raise UnusableTarget(f"{target} is empty; list each queue with its handler, as in {EXAMPLE}")
    transports = {queue._transport for queue in handlers}
    if len(transports) > 1:
        raise UnusableTarget(f"the queues of {target} belong to {len(transports)} clients; get them all from one Client")

    is_fair = options.pop("fair", False)
    [transport] = transports
    run_worker(transport, by_name, cast(WorkOptions, options), fair=is_fair)


def _run_function(target: str, function: Callable[[], object], options: dict[str, Any]) -> None:
    if options:
        keyword, value = next(iter(options.items()))
        raise UnusableTarget(f"{flag_of(keyword)} has no effect on {target}, which calls work itself; pass {keyword}={value!r} there")
    returned = function()
    if inspect.iscoroutine(returned):
        returned = asyncio.run(returned)
    if isinstance(returned, Mapping):
        raise UnusableTarget(f"{target} has returned a dict instead of calling work; assign that to a variable, and name the variable")
