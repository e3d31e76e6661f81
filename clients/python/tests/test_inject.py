"""The client's `inject` hook, which adds headers to each job."""

import asyncio

import pytest
from opentelemetry import propagate, trace

from picomq_client import Client, NewJob


def drain(queue):
    jobs = []
    queue.work(jobs.append, until_empty=True)
    return jobs


def span(number):
    return trace.use_span(trace.NonRecordingSpan(trace.SpanContext(trace_id=number, span_id=number, is_remote=False)))


def traceparent(number):
    return f"00-{number:032x}-{number:016x}-00"


def test_each_way_to_send_carries_the_trace_of_its_caller(node, queue):
    async def send_in_span(number, send, value):
        with span(number):
            await send(value)

    async def send_concurrently():
        await asyncio.gather(send_in_span(3, traced.send_async, 3), send_in_span(4, traced.send_many_async, [4]))

    with Client(node.url, inject=propagate.inject) as pico:
        traced = pico.queue(queue.name)
        with span(1):
            traced.send(1)
        with span(2):
            traced.send_many([2, NewJob(2, headers={})])
        asyncio.run(send_concurrently())
    sent = sorted((job.json(), job.headers["traceparent"]) for job in drain(queue))
    assert sent == [(number, traceparent(number)) for number in (1, 2, 2, 3, 4)]


def test_injected_headers_replace_those_given_unless_they_are_none(node, queue):
    given = {"trace": "parent", "tenant": "7"}
    with Client(node.url, inject=lambda headers: headers.update(trace="child", tenant=None)) as pico:
        pico.queue(queue.name).send(1, headers=given)
    assert drain(queue)[0].headers == {"trace": "child", "tenant": "7"}
    assert given == {"trace": "parent", "tenant": "7"}


def test_no_job_is_sent_if_the_hook_raises_for_one(node, queue):
    traces = ["first"]
    with Client(node.url, inject=lambda headers: headers.update(trace=traces.pop())) as pico, pytest.raises(IndexError):
        pico.queue(queue.name).send_many([1, 2])
    assert drain(queue) == []


def test_an_append_gets_no_headers(node, queue):
    with Client(node.url, inject=lambda headers: headers.update(trace="abc")) as pico:
        pico.stream(queue.name).append("1")
    assert drain(queue)[0].headers == {}


@pytest.mark.parametrize("inject", [propagate, asyncio.sleep])
def test_a_hook_that_is_not_a_plain_function_is_rejected(inject):
    with pytest.raises(TypeError, match="pass a plain function that adds headers"):
        Client(inject=inject)
