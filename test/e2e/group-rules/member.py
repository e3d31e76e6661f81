"""Runs the Python members that the lines of its input describe. `member.ts` is its twin.

With the argument `asyncio`, they use the awaitable forms. Their bodies still block, as a careless program's would.
"""

import asyncio
import json
import logging
import queue
import sys
import threading

from picomq_client import Client, PicoError

output_lock = threading.Lock()
log = logging.getLogger("picomq_client")
log.addHandler(logging.NullHandler())


class Member:
    def __init__(self, member_id, start):
        self.id = member_id
        self.start = start
        self.steps = queue.SimpleQueue()
        self.removals = 0
        group = Client(start["url"]).group(start["group"])
        self.consumer = group.consume(
            start["names"],
            start="now" if start.get("startsAtTail") else "oldest",
            follow=not start.get("untilUpToDate"),
            auto_commit=not start.get("commitsByItself"),
            records_max=start.get("recordsMax"),
            session_timeout=start.get("sessionTimeoutMs", 30_000) / 1000,
        )
        self.items = self.consumer.batches() if start.get("inBatches") else self.consumer

    def note_log(self, record):
        if f"removed from the group {self.start['group']!r}" in record.getMessage():
            self.removals += 1
        return True

    def send(self, kind, **fields):
        with output_lock:
            print(json.dumps({"id": self.id, "kind": kind, **fields}), flush=True)

    def handle_item(self, item):
        """Returns False if the loop should break."""
        records = item if isinstance(item, list) else [item]
        if not records:
            return True
        self.send("delivery", unit=self.consumer.unit, values=[record.json() for record in records])
        while True:
            command = self.steps.get()
            if command["step"] == "throw":
                raise RuntimeError("thrown")
            if command["step"] == "check":
                self.send("reply", result="lost" if self.consumer.has_lost_unit() else "ok")
            elif command["step"] == "commit":
                self.send("reply", result=self.commit(records[command["upTo"]] if "upTo" in command else None))
            else:
                return command["step"] == "finish"

    def commit(self, up_to):
        try:
            self.consumer.commit(up_to)
        except PicoError as error:
            return error.code
        return "ok"

    def consume(self):
        with self.consumer:
            for item in self.items:
                if not self.handle_item(item):
                    break

    async def consume_async(self):
        async with self.consumer:
            async for item in self.items:
                if not self.handle_item(item):
                    break

    def run(self):
        log.addFilter(self.note_log)
        error = None
        try:
            if "asyncio" in sys.argv:
                asyncio.run(self.consume_async())
            else:
                self.consume()
        except Exception as failure:
            error = failure.code if isinstance(failure, PicoError) else str(failure)
        self.send("ending", error=error, skipped=self.consumer.skipped, removals=self.removals)


members = {}
for line in sys.stdin:
    command = json.loads(line)
    if "start" in command:
        members[command["id"]] = Member(command["id"], command["start"])
        threading.Thread(target=members[command["id"]].run, daemon=True).start()
    elif "stop" in command:
        members[command["id"]].consumer.stop()
    else:
        members[command["id"]].steps.put(command)
