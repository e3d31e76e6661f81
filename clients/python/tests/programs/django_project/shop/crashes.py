"""Only `task_modules` leads a worker to this task."""

import os
import signal
from pathlib import Path

from django.tasks import task


@task(queue_name=os.environ["QUEUE"])
def crash_once(marker):
    if not Path(marker).exists():
        Path(marker).touch()
        os.kill(os.getpid(), signal.SIGKILL)
