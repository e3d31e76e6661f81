"""Enqueues a task for each number in its arguments, as a view would, and prints their results."""

import os
import sys
import time

import django
from django.tasks import TaskResultStatus

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "settings")
django.setup()

from primes.tasks import count_primes  # noqa: E402

for result in [count_primes.enqueue(int(argument)) for argument in sys.argv[1:]]:
    while not result.is_finished:
        time.sleep(0.2)
        result.refresh()
    if result.status == TaskResultStatus.FAILED:
        sys.exit(result.errors[-1].traceback)
    print(f"{result.return_value} primes below {result.args[0]}")
