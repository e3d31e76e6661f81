"""Adapts moto's tests to a server that is not moto, and writes the outcome of each to the file that OUTCOMES names."""
import inspect
import json
import os

import boto3
import moto.core
import pytest

moto.core.DEFAULT_ACCOUNT_ID = "000000000000"
sqs = boto3.client("sqs", endpoint_url=os.environ["TEST_SERVER_MODE_ENDPOINT"])
outcomes = {}


@pytest.fixture
def account_id():
    return moto.core.DEFAULT_ACCOUNT_ID


@pytest.fixture(autouse=True)
def delete_queues():
    """Takes the place of moto's own reset."""
    yield
    for url in sqs.list_queues().get("QueueUrls", []):
        sqs.delete_queue(QueueUrl=url)


def pytest_collection_modifyitems(items):
    if os.environ["SKIPS_SLEEPERS"] == "true":
        items[:] = [item for item in items if "sleep(" not in inspect.getsource(item.function)]


def pytest_runtest_logreport(report):
    if report.when == "call" or report.failed:
        outcomes[report.nodeid.split("::")[-1]] = {"outcome": report.outcome, "report": report.longreprtext[-1500:]}


def pytest_sessionfinish():
    with open(os.environ["OUTCOMES"], "w") as file:
        json.dump(outcomes, file)
