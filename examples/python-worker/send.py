"""Sends a job to the queue "reports", and prints its progress and its result."""

import argparse
import sys
import uuid

from pico_queue import PicoError, Queue


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pages", type=int, help="the report's pages, each of which takes a second")
    pages = parser.parse_args().pages

    queue = Queue.from_environment("reports")
    ref = queue.send({"pages": pages}, job_id=str(uuid.uuid4()))
    for event in queue.follow(ref):
        if event["type"] in ("progress", "result"):
            print(event["type"], event["value"], flush=True)
    if event["type"] != "result":
        sys.exit(f"send: job {ref} is {event['type']}: {event['error']}")


if __name__ == "__main__":
    try:
        main()
    except PicoError as error:
        sys.exit(f"send: {error}")
