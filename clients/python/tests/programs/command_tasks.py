"""What the tests give to `manage.py picomq_worker`: a task whose receiver hangs."""

import os
import time

from command_jobs import announce, queue
from django.dispatch import receiver
from django.tasks import task
from django.tasks.signals import task_finished


@task(queue_name=queue.name)
def divide(divisor):
    return 1 / divisor


@receiver(task_finished)
def hang(**kwargs):
    announce("receiver", os.getpid())
    time.sleep(600)
