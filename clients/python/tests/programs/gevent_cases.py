"""Runs the named function in a process that gevent patches after the client's first use."""

import asyncio
import os
import sys

import gevent
from gevent import monkey

from picomq_client import Client
from picomq_client._concurrency.scope import Scope, entered

queue = Client(os.environ["PICO_ENDPOINT"]).queue(os.environ["QUEUE"])


def send_beside_cancelled_scope():
    scope = Scope()
    scope.cancel()
    with entered(scope):
        gevent.spawn(queue.send, 1).get()


def work_beside_running_loop():
    async def work():
        gevent.spawn(queue.work, lambda job: asyncio.sleep(0)).get()

    try:
        asyncio.run(work())
    except RuntimeError as error:
        print(error)


queue.describe()
monkey.patch_all()
globals()[sys.argv[1]]()
