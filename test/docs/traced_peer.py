"""The Python side of the trace that `tracing.ci.test.ts` passes between the languages. It prints each span as a line of JSON.

traced_peer.py send|work
"""

import json
import os
import sys
import threading

import urllib3
from opentelemetry import baggage, context, trace
from opentelemetry.instrumentation.utils import suppress_instrumentation
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from traced_client import pico, traced

exporter = InMemorySpanExporter()
provider = TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(exporter))
trace.set_tracer_provider(provider)
tracer = trace.get_tracer("application")


def send():
    for name in ("jobs", "plain", "async", "binary"):
        pico.queue(name).create(backoff=0, lease=600)
    context.attach(baggage.set_baggage("tenant", "7"))
    with tracer.start_as_current_span("request"):
        pico.queue("jobs").send("order", output=True)


def call_provider(job):
    if job.attempt == 1:
        raise ValueError("the provider is down")
    assert baggage.get_baggage("tenant") == "7"
    urllib3.request("GET", os.environ["PICO_ENDPOINT"])


def handle(job):
    job.report("half")
    job.with_options(backoff=3600).step("call", call_provider, job)
    job.sleep("rest", 3600)


async def handle_async(job):
    await job.with_options(backoff=3600).step_async("call", call_provider, job)
    await job.sleep_async("rest", 3600)


def deliver(name, handler):
    """Runs one delivery."""
    stop = threading.Event()

    def around(job):
        stop.set()
        return traced(job)

    pico.queue(name).work(handler, around=around, stop=stop, on_error=lambda error, job: None)


def work():
    for name, handler in (("plain", handle), ("async", handle_async)):
        deliver(name, handler)
        with suppress_instrumentation():
            [job] = pico.queue(name).jobs(state="delayed")
            pico.queue(name).job(job.ref).retry()
        deliver(name, handler)

    with suppress_instrumentation():
        pico.queue("binary").send(None, headers={"traceparent": b"\xff", "baggage": b"\xff", "tracestate": None})
    # A job without a trace must not join that of its worker.
    with tracer.start_as_current_span("worker"):
        pico.queue("binary").work(lambda job: None, around=traced, until_empty=True)


{"send": send, "work": work}[sys.argv[1]]()
for span in exporter.get_finished_spans():
    exported = {
        "traceId": trace.format_trace_id(span.context.trace_id),
        "id": trace.format_span_id(span.context.span_id),
        "parentId": span.parent and trace.format_span_id(span.parent.span_id),
        "name": span.name,
        "kind": span.kind.name,
        "isError": not span.status.is_ok,
        "attributes": dict(span.attributes),
    }
    print(json.dumps(exported))
