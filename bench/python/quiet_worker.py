"""The Python worker of `queues/quiet.ts`. It has one slot, and returns the id of each job. The argument is the server's URL."""

import sys

from picomq_client import Client

Client(sys.argv[1]).queue("jobs").work(lambda job: {"id": job.json()["id"]})
