"""A Celery application with the settings of the guide. As a program, it sends its tasks. Each task prints a line when it runs."""
import os
import time
from urllib.parse import urlparse

from celery import Celery

endpoint = urlparse(os.environ["AWS_ENDPOINT_URL"])
app = Celery("tasks", broker=f"sqs://{os.environ['AWS_ACCESS_KEY_ID']}:{os.environ['AWS_SECRET_ACCESS_KEY']}@{endpoint.netloc}")
app.conf.broker_transport_options = {"is_secure": False, "region": "us-east-1"}
app.conf.task_acks_late = True
app.conf.worker_redirect_stdouts = False


@app.task(name="add")
def add(left, right):
    print(f"done add {left + right}", flush=True)


@app.task(name="flaky", bind=True)
def flaky(self):
    if self.request.retries < 2:
        raise self.retry(countdown=0.2)
    print(f"done flaky after {self.request.retries} retries", flush=True)


@app.task(name="later")
def later(not_before):
    print(f"done later {'on time' if time.time() >= not_before else 'early'}", flush=True)


if __name__ == "__main__":
    for number in range(20):
        add.delay(number, 100)
    flaky.delay()
    later.apply_async((time.time() + 2,), countdown=2)
