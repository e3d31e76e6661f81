"""Hooks of schemathesis, for what a document cannot express. run.ts names this file."""

import requests
import schemathesis
from schemathesis.core.failures import MalformedJson
from schemathesis.openapi.checks import MissingContentType


@schemathesis.hook
def filter_failure(context, failure, case, response):
    """The 404 of a read has an error document, except that with `live=sse` it has no body."""
    is_bodyless = case.operation.label == "GET /pico/{name}" and response.status_code == 404 and "live=sse" in response.request.url
    return not (is_bodyless and not response.content and isinstance(failure, (MissingContentType, MalformedJson)))


@schemathesis.hook
def after_call(context, case, response):
    """Releases each hold on garbage collection. While one lasts, a topic's segments cannot change, and those requests get 503."""
    if case.operation.label == "POST /admin/gc" and response.status_code == 200:
        requests.post(response.request.url, json={"release": True}, timeout=10).raise_for_status()
