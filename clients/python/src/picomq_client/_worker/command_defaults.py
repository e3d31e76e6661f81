"""What a worker command sets for every worker of its process, including one that the user's own function starts."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass

from .._log import log
from .job import Job
from .steps.guard import StepGuard


@dataclass
class CommandDefaults:
    around: Callable[[Job], AbstractContextManager[object]] | None = None
    #: It also applies if the program has a hook of its own, such as one for tracing. Only `around=None` turns it off.
    create_step_guard: Callable[[Job], StepGuard] | None = None
    #: It is called as late as possible, so that the program's own configuration comes first. It is None outside a command.
    configure_logging: Callable[[], None] | None = None

    def announce(self, text: str) -> None:
        """Logs the text, but only in a command."""
        if self.configure_logging is not None:
            self.configure_logging()
            log.info("%s", text)


command_defaults = CommandDefaults()
