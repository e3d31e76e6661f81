"""Hooks of schemathesis, for what a document cannot express. run.ts names this file."""

import schemathesis
from schemathesis.openapi.checks import MissingContentType


@schemathesis.hook
def filter_failure(context, failure, case, response):
    """The 404 of a read has an error document, except that with `live=sse` it has no body."""
    is_bodyless = case.operation.label == "GET /pico/{name}" and response.status_code == 404 and "live=sse" in response.request.url
    return not (is_bodyless and isinstance(failure, MissingContentType))
