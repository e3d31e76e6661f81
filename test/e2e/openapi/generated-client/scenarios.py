"""Uses a generated client as an application would. run.ts generates the package `pico_api`, and starts the node."""

import hashlib
import importlib
import io
import os
import pkgutil
import unittest
import uuid
from urllib.parse import urlsplit

import pico_api
from pico_api import AuthenticatedClient, models
from pico_api.api.iceberg_catalog import get_pico_sys_iceberg_v1_namespaces as list_namespaces
from pico_api.api.pico_protocol import get_pico as list_streams
from pico_api.api.pico_protocol import get_pico_name as read
from pico_api.api.pico_protocol import get_pico_streams_name as get_settings
from pico_api.api.pico_protocol import get_pico_sys_payloads_scope_period_object as download
from pico_api.api.pico_protocol import get_pico_sys_search_name as search
from pico_api.api.pico_protocol import get_pico_sys_topics_name as get_layout
from pico_api.api.pico_protocol import head_pico_name as head
from pico_api.api.pico_protocol import patch_pico_streams_name as change_settings
from pico_api.api.pico_protocol import post_pico_name as append
from pico_api.api.pico_protocol import post_pico_sys_payloads as reserve
from pico_api.api.pico_protocol import put_pico_name as create
from pico_api.api.queues import delete_pico_sys_queues_queue_messages_ref as cancel_job
from pico_api.api.queues import get_pico_sys_queues_queue_dead as list_dead_letters
from pico_api.api.queues import get_pico_sys_queues_queue_messages_ref as get_job
from pico_api.api.queues import get_pico_sys_queues_queue_messages_ref_output as read_output
from pico_api.api.queues import patch_pico_sys_queues_queue as change_queue
from pico_api.api.queues import post_pico_sys_queues_queue_messages as send_job
from pico_api.api.queues import post_pico_sys_queues_queue_messages_ref_output as report
from pico_api.api.queues import post_pico_sys_queues_queue_receive as receive
from pico_api.api.queues import post_pico_sys_queues_queue_settle as settle
from pico_api.api.queues import put_pico_sys_queues_queue as create_queue
from pico_api.api.queues import put_pico_sys_queues_queue_schedules_schedule as put_schedule
from pico_api.types import File

TRACE = models.NewHeader(name="trace", value="t-1")


def connect(url=os.environ["BASE_URL"], token=os.environ["TOKEN"]):
    return AuthenticatedClient(base_url=url, token=token, raise_on_unexpected_status=True)


class Scenario(unittest.TestCase):
    def setUp(self):
        self.client = self.enterContext(connect())
        # The client sends the slash as %2F.
        self.name = f"shop/{uuid.uuid4().hex}"

    def assert_content(self, record, key, body):
        """Also checks that the record has no member that its class lacks."""
        self.assertEqual((record.key, record.body), (key, body))
        self.assertEqual(record.headers[0], models.RecordHeader(name="trace", value="t-1"))
        self.assertEqual(record.additional_properties, {})


class Modules(unittest.TestCase):
    def test_every_module_can_be_imported(self):
        names = [module.name for module in pkgutil.walk_packages(pico_api.__path__, "pico_api.")]
        self.assertIn(read.__name__, names)
        for name in names:
            importlib.import_module(name)


class Streams(Scenario):
    def append_order(self):
        batch = models.PicoBatch(records=[models.NewRecord(key="ada", headers=[TRACE], body="hello")])
        self.assertEqual(append.sync_detailed(self.name, client=self.client, body=batch).status_code, 200)

    def test_appends_and_reads(self):
        self.assertEqual(create.sync_detailed(self.name, client=self.client).status_code, 201)
        self.append_order()
        appended = append.sync_detailed(self.name, client=self.client, body=File(payload=io.BytesIO(b"\xff\x00")))
        self.assertEqual(appended.headers["Pico-Next-Seq"], "2")

        text, binary = read.sync(self.name, client=self.client, seq="0")
        self.assert_content(text, "ada", "hello")
        self.assertEqual((binary.seq, binary.body_b64), (1, "/wA="))
        self.assertEqual(head.sync_detailed(self.name, client=self.client).headers["Pico-Next-Seq"], "2")

    def test_a_name_with_slashes_is_the_same_stream_on_every_route(self):
        create.sync(self.name, client=self.client, pico_partitions="2")
        self.append_order()
        listed = list_streams.sync(client=self.client, prefix=f"/{self.name}")
        self.assertEqual([item.name for item in listed.items], [f"/{self.name}"])
        self.assertEqual(len(get_layout.sync(self.name, client=self.client).segments), 2)
        self.assertEqual(get_settings.sync(self.name, client=self.client).partitions, 2)
        [found] = search.sync(self.name, client=self.client, key="ada").records
        self.assert_content(found, "ada", "hello")

    def test_a_change_keeps_the_other_settings(self):
        create.sync(self.name, client=self.client, pico_retention_ms="60000")
        settings = change_settings.sync(self.name, client=self.client, body=models.StreamConfigPatch(retention_bytes=2**30))
        self.assertEqual((settings.retention_ms, settings.retention_bytes), (60000, 2**30))

    def test_downloads_a_payload(self):
        content = b"\x00\x01 a video"
        create.sync(self.name, client=self.client)
        wanted = models.PayloadReserve(stream=f"/{self.name}", size=len(content), sha256=hashlib.sha256(content).hexdigest())
        reservation = reserve.sync(client=self.client, body=wanted)
        http = self.client.get_httpx_client()
        http.put(reservation.upload.url, content=content, headers=reservation.upload.headers.to_dict()).raise_for_status()
        append.sync(self.name, client=self.client, body=models.PicoBatch(records=[models.NewRecord(payload=reservation.ticket)]))

        [record] = read.sync(self.name, client=self.client, seq="0")
        self.assertEqual(record.payload.size, len(content))
        scope, period, name = urlsplit(record.payload.url).path.split("/")[-3:]
        downloaded = download.sync(scope, period, name, client=self.client)
        self.assertEqual(downloaded.payload.read(), content)


class Jobs(Scenario):
    def setUp(self):
        super().setUp()
        queue = create_queue.sync(self.name, client=self.client, body=models.QueueSettings(attempts_max=2, lease_ms=600_000))
        self.assertEqual(queue.queue, self.name)
        job = models.NewJob(key="ada", headers=[TRACE], body="2026", output=True)
        self.ref = send_job.sync(self.name, client=self.client, body=job).ref

    def receive_one(self):
        [message] = receive.sync(self.name, client=self.client, body=models.QueueReceive(wait_ms=30_000)).messages
        return message

    def output(self):
        return read_output.sync(self.name, self.ref, client=self.client, from_=0)

    def test_sends_a_job_works_on_it_and_gets_its_result(self):
        message = self.receive_one()
        self.assertEqual((message.ref, message.attempt), (self.ref, 1))
        self.assert_content(message, "ada", "2026")
        self.assert_content(get_job.sync(self.name, self.ref, client=self.client), "ada", "2026")

        result = {"file": f"{message.body}.pdf"}
        output = models.JobReport(receipt=message.receipt, progress=[50], result=result)
        self.assertEqual(report.sync(self.name, message.ref, client=self.client, body=output, started="true").status, "finished")
        self.assertEqual(settle.sync(self.name, client=self.client, body=models.QueueSettle(ack=[message.receipt])).stale, [])

        page = self.output()
        end = models.JobResult(type_="result", value=result)
        self.assertEqual(page.events, [models.JobStarted(type_="started", attempt=1), models.JobProgress(type_="progress", value=50), end])
        self.assertEqual(page.end, end)
        self.assertEqual(get_job.sync(self.name, self.ref, client=self.client).outcome, models.JobOutcome.SUCCEEDED)

    def test_a_rejected_job_is_a_dead_letter(self):
        rejection = models.QueueReject(receipt=self.receive_one().receipt, error="no such year")
        settle.sync(self.name, client=self.client, body=models.QueueSettle(reject=[rejection]))
        end = read_output.sync(self.name, self.ref, client=self.client, wait_ms=30_000).end
        self.assertEqual(end, models.JobDead(type_="dead", error="no such year"))
        [letter] = list_dead_letters.sync(self.name, client=self.client).messages
        self.assert_content(letter, "ada", "2026")

    def test_a_cancelled_job_is_removed(self):
        self.assertTrue(cancel_job.sync(self.name, self.ref, client=self.client).changed)
        end = read_output.sync(self.name, self.ref, client=self.client, wait_ms=30_000).end
        self.assertIsInstance(end, models.JobRemoved)
        self.assertEqual(end.outcome, "cancelled")

    def test_a_change_keeps_the_other_settings(self):
        queue = change_queue.sync(self.name, client=self.client, body=models.QueueSettings(paused=True))
        self.assertEqual((queue.paused, queue.attempts_max, queue.lease_ms), (True, 2, 600_000))

    def test_a_schedule_has_its_message(self):
        schedule = models.NewSchedule(cron="@yearly", key="ada", headers=[TRACE], body="digest")
        self.assert_content(put_schedule.sync(self.name, "digest", client=self.client, body=schedule), "ada", "digest")


class Errors(Scenario):
    def test_a_missing_stream(self):
        error = read.sync(self.name, client=self.client, seq="0")
        self.assertEqual(error, models.PicoError(error="not_found", message=f"there is no stream /{self.name}"))

    def test_a_name_with_a_leading_slash(self):
        create.sync(self.name, client=self.client)
        error = read.sync(f"/{self.name}", client=self.client, seq="0")
        self.assertIn("without the leading slash", error.message)

    def test_an_unknown_token(self):
        stranger = self.enterContext(connect(token="unknown"))
        self.assertEqual(create_queue.sync(self.name, client=stranger).error, "unauthenticated")
        self.assertEqual(list_namespaces.sync(client=stranger).error.code, 401)


class OtherListeners(Scenario):
    """Only the client of /openapi.json has the admin API and Durable Streams."""

    def test_the_admin_api(self):
        from pico_api.api.cluster import get_admin_cluster, get_admin_streams_name
        from pico_api.api.health import get_health

        create.sync(self.name, client=self.client)
        self.assertEqual(get_admin_streams_name.sync(self.name, client=self.client).name, f"/{self.name}")
        self.assertEqual(get_admin_cluster.sync(client=self.client).node_id, 1)
        self.assertEqual(get_health.sync(client=self.client), "ok")

    def test_durable_streams(self):
        from pico_api.api.durable_streams_protocol import get_durable_streams_name, post_durable_streams_name, put_durable_streams_name

        client = self.enterContext(connect(os.environ["DURABLE_STREAMS_URL"]))
        put_durable_streams_name.sync(self.name, client=client, body=models.JsonMessage.from_dict({"order": 1}))
        post_durable_streams_name.sync(self.name, client=client, body=models.JsonMessage.from_dict({"order": 2}))
        page = get_durable_streams_name.sync(self.name, client=client, offset="-1")
        self.assertEqual(page.payload.read(), b'[{"order":1},{"order":2}]')

    def test_the_pico_port_refuses_its_paths(self):
        error = create_queue.sync(self.name, client=self.enterContext(connect(os.environ["PICO_URL"])))
        self.assertIn("/openapi/pico.json", error.message)


if __name__ == "__main__":
    unittest.main()
