"""With gunicorn's --preload, these clients are created and used before gevent patches the process."""

import asyncio
import os
import ssl
import threading

from flask import Flask

from picomq_client import Client, PicoError

CLIENTS = {
    "plain": Client(os.environ["PICO_ENDPOINT"], retry_for=0),
    "ca_file": Client(os.environ["TLS_ENDPOINT"], ca_file=os.environ["CA_FILE"]),
    "ssl_context": Client(os.environ["TLS_ENDPOINT"], ssl_context=ssl.create_default_context(cafile=os.environ["CA_FILE"])),
}
queues = {kind: client.queue(os.environ["QUEUE"]) for kind, client in CLIENTS.items()}
stop = threading.Event()
app = Flask(__name__)


def use_clients():
    for queue in queues.values():
        queue.describe()
        asyncio.run(queue.describe_async())


use_clients()


def try_to_send(queue):
    try:
        return {"ref": queue.send(1)}
    except PicoError as error:
        return {"outcome_unknown": error.outcome_unknown}


@app.post("/send")
def send():
    return try_to_send(queues["plain"])


@app.post("/send-to/<int:port>")
def send_to(port):
    return try_to_send(Client(f"http://127.0.0.1:{port}", retry_for=0).queue("emails"))


@app.post("/double/<kind>/<name>/<int:number>")
def double(kind, name, number):
    queue = CLIENTS[kind].queue(name)
    return [queue.job(queue.send(number, output=True)).result()]


@app.post("/run/<kind>")
def work(kind):
    queues[kind].work(lambda job: job.step("double", lambda: job.json() * 2), concurrency=2, stop=stop)
    return ["stopped"]


@app.post("/stop")
def stop_worker():
    stop.set()
    return []
