"""The application that `picomq-worker` runs. A job is a list of an action's name and its arguments."""

import os

from actions import perform

from picomq_client import Client

pico = Client(os.environ["PICO_ENDPOINT"])
urgent = pico.queue("urgent")
bulk = pico.queue("bulk")
urgent.ensure()
bulk.ensure()


def handle(job):
    return perform(*job.json())


handlers = {urgent: handle, bulk: handle}
