"""Sends: their values and options, and that each is stored exactly once."""

import dataclasses
import datetime
import decimal
import math
import os
import pickle
import threading
import uuid

import numpy
import pydantic
import pytest

from picomq_client import Client, JobError, NewJob, PermanentError, PicoError, QueueStatus, _appends
from support.proxy import DROP, LOSE_RESPONSE, PASS, first, respond


def drain(queue):
    jobs = []
    queue.work(jobs.append, until_empty=True)
    return jobs


def is_append(request):
    return "pico-producer-id" in request.headers


def test_create_says_whether_the_queue_is_new_and_rejects_other_settings(node, pico, name):
    queue = pico.queue(name)
    assert queue.create(attempts_max=math.inf, backoff=1.1, lease=datetime.timedelta(minutes=1))
    assert not queue.create()
    settings = node.request("GET", f"/_sys/queues/{name}").json()
    assert (settings["attemptsMax"], settings["backoffMs"], settings["leaseMs"]) == (None, 1100, 60_000)
    with pytest.raises(PicoError, match="nothing was stored") as caught:
        queue.create(attempts_max=2)
    assert (caught.value.code, caught.value.status) == ("conflict", 409)


def test_a_job_arrives_with_its_value_key_headers_and_reference(queue):
    value = {"big": 2**70 + 1, "text": "é\u2028\x85😀", "file": "caf\udce9"}
    ref = queue.send(value, key="user-7", headers={"trace": "abc", "binary": b"\xff", "none": None})
    raw_ref = queue.send(b"\x00\xff", key=b"\xfe")
    job, raw = drain(queue)
    assert (job.json(), job.key, job.ref, job.first_ref, job.attempt) == (value, "user-7", ref, ref, 1)
    assert job.headers == {"trace": "abc", "binary": b"\xff", "none": None}
    assert (raw.body, raw.key, raw.ref) == (b"\x00\xff", b"\xfe", raw_ref)


def test_common_types_that_json_lacks_become_plain_values(queue):
    @dataclasses.dataclass
    class Order:
        id: uuid.UUID
        total: decimal.Decimal
        day: datetime.date

    queue.send(Order(uuid.UUID(int=1), decimal.Decimal("0.10"), datetime.date(2026, 1, 2)))
    assert drain(queue)[0].json() == {"id": "00000000-0000-0000-0000-000000000001", "total": "0.10", "day": "2026-01-02"}


@pytest.mark.parametrize(
    ("value", "options", "message"),
    [
        (math.nan, {}, "replace NaN"),
        ({1, 2}, {}, "type set cannot be encoded"),
        (1, {"delay": -1}, "delay is -1 seconds"),
        (1, {"delay": "5s"}, "delay is '5s'; pass a number of seconds"),
        (1, {"delay": 31 * 86_400}, "from 0 to 2592000"),
        (1, {"id": ""}, "id has 0 bytes"),
        (1, {"id": 7}, "id is 7; pass a str"),
        (1, {"key": 7}, "the key is 7"),
        (1, {"headers": {"n": 7}}, "the header n is 7"),
        (1, {"attempts_max": 0}, "attempts_max is 0"),
    ],
)
def test_an_invalid_job_is_rejected_with_its_remedy(queue, value, options, message):
    with pytest.raises((TypeError, ValueError), match=message):
        queue.send(value, **options)
    with pytest.raises((TypeError, ValueError), match=message):
        queue.send_many(["valid", NewJob(value, **options)])
    assert queue.describe().ready == 0


@pytest.mark.parametrize(
    ("part", "error_type"),
    [(object(), TypeError), ({uuid.UUID(int=1): 1}, TypeError), (math.nan, ValueError), (numpy.datetime64("NaT", "s"), ValueError)],
)
def test_a_part_that_json_cannot_encode_is_named(queue, part, error_type):
    with pytest.raises(error_type, match=r"the field users\[1\]\.name "):
        queue.send({"at": datetime.date(2026, 1, 1), "users": [User(), {"name": part}]})


class User(pydantic.BaseModel):
    user_id: int = pydantic.Field(0, alias="userId")


class Table(list):
    """Like a DataFrame of pandas, it iterates over the names of its columns."""

    columns = ("user", "mail")


@pytest.mark.parametrize("value", [{"to": "ada@example.com"}, "text", User(), Table(Table.columns)])
def test_send_many_rejects_a_single_value(queue, value):
    with pytest.raises(TypeError, match="pass a list"):
        queue.send_many(value)


def test_send_takes_a_new_job_with_its_options(queue):
    for _ in range(2):
        queue.send(NewJob({"n": 1}, id="a"), key="k")
    assert [(job.json(), job.key) for job in drain(queue)] == [({"n": 1}, "k")]


def test_a_pydantic_model_can_read_what_it_has_written(queue):
    queue.send(User(userId=7))
    assert User.model_validate(drain(queue)[0].json()).user_id == 7


def test_numpy_values_become_numbers_lists_and_dates(queue):
    queue.send([numpy.float32(0.5), numpy.arange(2), numpy.datetime64("2026-01-02", "ns"), numpy.array(["2026-01-02"], "datetime64[D]")])
    assert drain(queue)[0].json() == [0.5, [0, 1], "2026-01-02T00:00:00.000000000", ["2026-01-02"]]


class Series:
    """Like that of pandas, it has labels that `tolist` would drop."""

    def tolist(self):
        return [1, 2]


@pytest.mark.parametrize("value", [numpy.float32("nan"), numpy.datetime64("NaT", "s"), numpy.timedelta64(1, "ns"), Series()])
def test_a_value_that_would_change_its_meaning_is_rejected(queue, value):
    with pytest.raises((TypeError, ValueError), match="cannot be encoded as JSON"):
        queue.send(value)


def test_ids_and_unique_names_drop_duplicates(queue):
    original = queue.send(1, id="a")
    duplicate = queue.send(2, id="a")
    queue.send_many([NewJob(3, unique="u"), NewJob(4, unique="u")])
    assert [job.json() for job in drain(queue)] == [1, 3]
    assert queue.job(duplicate).describe().duplicate_of == original
    assert (queue.describe().deduplication_kept, queue.describe().forgotten_ids) == (300, 0)


def test_a_death_frees_the_id_and_the_dead_job_cannot_run_beside_the_new_one(queue):
    def decline(job):
        raise PermanentError("the card is declined")

    dead = queue.job(queue.send("first card", id="order", output=True))
    queue.work(decline, until_empty=True)
    with pytest.raises(JobError, match="declined"):
        dead.result()
    newer = queue.send("second card", id="order")
    assert dead.describe().is_id_taken_over
    with pytest.raises(PicoError, match=f"unfinished job {newer} has its id") as raised:
        dead.retry()
    assert raised.value.code == "conflict"
    assert [job.json() for job in drain(queue)] == ["second card"]


def test_a_handler_may_pass_its_headers_on_to_several_jobs(queue):
    queue.send(0, id="parent", unique="parent", output=True, headers={"trace": "abc"})
    [parent] = drain(queue)
    refs = queue.send_many([1, 2], headers={**parent.headers, "pico-first-ref": parent.ref})
    assert [(job.first_ref, job.headers) for job in drain(queue)] == [(ref, {"trace": "abc"}) for ref in refs]


def test_a_delayed_job_can_be_run_now_or_cancelled(queue):
    hurried, cancelled = (queue.job(ref) for ref in queue.send_many([1, 2], delay=3600, output=True))
    assert queue.describe() == QueueStatus(ready=0, leased=0, delayed=2, dead=0)
    assert hurried.retry()
    assert cancelled.cancel()
    assert not cancelled.cancel()
    assert [job.json() for job in drain(queue)] == [1]
    with pytest.raises(JobError) as caught:
        cancelled.result()
    assert (caught.value.reason, caught.value.outcome) == ("removed", "cancelled")


def test_send_many_keeps_the_order_across_requests(node, queue):
    refs = queue.send_many(range(2500))
    received = [message for _ in range(3) for message in node.receive(queue, max=1000)]
    assert [(message["ref"], int(message["body"])) for message in received] == list(zip(refs, range(2500), strict=True))


def test_a_name_stays_one_name_whatever_its_characters(pico, name):
    queue = pico.queue(f"{name}/a b//?x=1&y#%2F+é")
    queue.create()
    ref = queue.send(1)
    assert [job.ref for job in drain(queue)] == [ref]
    with pytest.raises(ValueError, match="invalid reference"):
        queue.job("../../other")


def test_a_send_to_a_missing_queue_stores_nothing(pico, name):
    with pytest.raises(PicoError, match=f"{name}.*nothing was stored") as caught:
        pico.queue(name).send(1)
    assert (caught.value.code, caught.value.outcome_unknown) == ("not_found", False)


@pytest.mark.parametrize("has_other_source", [False, True])
def test_sends_go_on_after_the_queue_is_created_again(node, queue, has_other_source):
    queue.send("old")
    node.request("DELETE", f"/_sys/queues/{queue.name}")
    queue.create(source=f"/{queue.name}-2" if has_other_source else None)
    ref = queue.send("new")
    assert [(job.ref, job.json()) for job in drain(queue)] == [(ref, "new")]


@pytest.mark.parametrize("partitions", [None, 4])
def test_a_lost_response_stores_nothing_twice_and_still_gives_the_references(node, start_proxy, name, partitions):
    if partitions is not None:
        node.request("PUT", f"/{name}", headers={"pico-partitions": str(partitions)})
    proxy = start_proxy(first(2, LOSE_RESPONSE, is_append))
    queue = Client(proxy.url).queue(name)
    queue.create(deduplication=0)
    sent = ["x" * length for length in range(8)]
    refs = queue.send_many([NewJob(value, key=f"key-{len(value)}") for value in sent])
    refs.append(queue.send("last"))
    assert sum(map(is_append, proxy.requests)) == 4
    assert sorted((job.ref, job.json()) for job in drain(queue)) == sorted(zip(refs, [*sent, "last"], strict=True))


def keyed_jobs(count):
    return [NewJob(number, key=f"key-{number}") for number in range(count)]


@pytest.mark.parametrize("partitions", [1, 3])
@pytest.mark.parametrize("first_fault", [LOSE_RESPONSE, DROP])
def test_a_retry_after_the_source_has_gained_partitions_stores_nothing_twice(node, start_proxy, name, partitions, first_fault):
    node.request("PUT", f"/{name}", headers={"pico-partitions": str(partitions)})
    appends = []

    def grow_before_the_retry(request):
        if not is_append(request):
            return PASS
        appends.append(request)
        if len(appends) == 2:
            node.request("PATCH", f"/_streams/{name}", {"partitions": 7})
        return first_fault if len(appends) == 1 else PASS

    proxy = start_proxy(grow_before_the_retry)
    queue = Client(proxy.url).queue(name)
    queue.create()
    retried = queue.send_many(keyed_jobs(40))
    later = queue.send_many(keyed_jobs(40))

    assert {job.ref: job.json() for job in drain(queue)} == dict(zip(retried + later, [*range(40), *range(40)], strict=True))
    assert [len({ref.split("-")[1] for ref in refs}) for refs in (retried, later)] == [partitions, 7]


@pytest.mark.parametrize("first_fault", [LOSE_RESPONSE, DROP])
def test_a_retry_goes_to_all_partitions_if_the_sender_knew_too_few_from_the_start(node, start_proxy, name, first_fault):
    node.request("PUT", f"/{name}", headers={"pico-partitions": "4"})
    queue = Client(start_proxy(first(1, first_fault, is_append)).url).queue(name)
    queue.create()
    queue._sender._look_up_source(name).partitions.count = 1
    refs = queue.send_many(keyed_jobs(40))

    assert {job.ref: job.json() for job in drain(queue)} == dict(zip(refs, range(40), strict=True))
    assert len({ref.split("-")[1] for ref in refs}) == 4


def test_an_error_says_that_the_job_may_be_stored_and_the_next_send_is_not_taken_for_it(start_proxy, queue):
    sender = Client(start_proxy(first(1, LOSE_RESPONSE, is_append)).url, retry_for=0).queue(queue.name)
    with pytest.raises(PicoError, match="may or may not have taken effect") as caught:
        sender.send(1)
    assert (caught.value.code, caught.value.outcome_unknown) == ("transport", True)
    sender.send(2)
    assert [job.json() for job in drain(queue)] == [1, 2]


def test_if_a_retry_is_fenced_a_job_is_sent_again_and_a_record_is_not(start_proxy, queue):
    fenced = respond(403, '{"error": "fenced", "message": "fenced"}')
    faults = []
    pico = Client(start_proxy(lambda request: faults.pop(0) if faults and is_append(request) else PASS).url)

    faults[:] = [DROP, fenced]
    pico.queue(queue.name).send(1)
    assert queue.describe().ready == 1

    faults[:] = [DROP, fenced]
    with pytest.raises(PicoError) as caught:
        pico.stream(queue.name).append(2)
    assert caught.value.outcome_unknown

    faults[:] = [DROP, fenced, respond(413)]
    with pytest.raises(PicoError) as caught:
        pico.queue(queue.name).send(3)
    assert (caught.value.outcome_unknown, queue.describe().ready) == (True, 1)


def test_a_failed_send_many_says_which_jobs_are_stored(start_proxy, queue):
    proxy = start_proxy(lambda request: respond(413) if request.headers.get("pico-producer-seq") == "1" else PASS)
    with pytest.raises(PicoError, match="the first 1000 are stored, and the others are not") as caught:
        Client(proxy.url).queue(queue.name).send_many(range(1500))
    assert len(caught.value.refs) == queue.describe().ready == 1000
    assert str(pickle.loads(pickle.dumps(caught.value))) == str(caught.value)


def test_a_stored_job_is_not_reported_as_failed_if_the_response_lacks_its_position(start_proxy, queue):
    proxy = start_proxy(first(1, respond(200, pico_next_seq="1"), is_append))
    ref = Client(proxy.url).queue(queue.name).send(1)
    with pytest.raises(PicoError, match="the job was stored"):
        queue.job(ref).describe()


def test_the_stamps_of_one_process_have_different_ids():
    stamps = _appends._Stamps()
    assert len({stamps.take("/emails").id for _ in range(_appends.PRODUCER_IDS)}) == _appends.PRODUCER_IDS


def test_a_sender_whose_producer_id_is_taken_goes_on(node, start_proxy, queue):
    proxy = start_proxy()
    sender = Client(proxy.url).queue(queue.name)
    sender.send(1)
    stamp = {
        "pico-producer-id": proxy.requests[-1].headers["pico-producer-id"],
        "pico-producer-epoch": str(2**52),
        "pico-producer-seq": "0",
    }
    node.request("POST", f"/{queue.name}", body="2", headers=stamp)
    sender.send(3)
    assert [job.json() for job in drain(queue)] == [1, 2, 3]


def test_threads_share_a_client(queue):
    threads = [threading.Thread(target=lambda at=at: [queue.send([at, n]) for n in range(10)]) for at in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert queue.describe().ready == 80


@pytest.mark.filterwarnings("ignore:.*multi-threaded.*:DeprecationWarning")
def test_children_of_a_fork_lose_no_job(queue):
    queue.send("parent")
    children = []
    for number in range(3):
        if (child := os.fork()) == 0:
            try:
                queue.send(number)
            finally:
                os._exit(0)
        children.append(child)
    for child in children:
        os.waitpid(child, 0)
    queue.send("parent again")
    assert sorted(job.text for job in drain(queue)) == ['"parent again"', '"parent"', "0", "1", "2"]


def test_a_pickled_queue_does_not_share_its_stamp(queue):
    queue.send(1)
    pickle.loads(pickle.dumps(queue)).send(2)
    queue.send(3)
    assert queue.describe().ready == 3


def test_a_send_outlasts_broken_connections_and_a_gateways_errors(start_proxy, queue):
    faults = [DROP, respond(502), respond(404, "no route"), respond(429, retry_after="0"), respond(408)]
    proxy = start_proxy(lambda request: faults.pop(0) if faults and is_append(request) else PASS)
    ref = Client(proxy.url).queue(queue.name).send(1)
    assert faults == []
    assert [job.ref for job in drain(queue)] == [ref]
