/** Runs the SQS tests of moto, a mock of AWS, against a node. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { installMotoTests, installPython, PYTHON_SOURCES } from "./install.ts";
import { Program } from "./programs.ts";
import { startPico } from "./servers.ts";

const IS_LONG = process.env.PICO_TEST_SQS_LONG === "true";
/** The other files test moto's own server, IAM, CloudFormation, Lambda and accounts. */
const FILES = ["test_sqs.py", "test_sqs_message_attributes.py"].map((name) => `tests/test_sqs/${name}`);

/** The tests that fail, by the reason. `docs/guides/sqs.md` lists the differences in behaviour. */
const KNOWN_FAILURES: Readonly<Record<string, readonly string[]>> = {
  "no permissions and no encryption": [
    "test_add_permission_errors",
    "test_create_queue_kms",
    "test_create_queue_with_policy",
    "test_get_queue_attributes_template_response_validation",
    "test_permissions",
    "test_remove_permission_errors",
    "test_set_queue_attribute_empty_policy_removes_attr",
  ],
  "a purge may be repeated at once": ["test_purge_queue_twice_raises_purge_in_progress"],
  "uses a retention period below the minimum of SQS": ["test_message_retention_period"],
  "sends a deduplication id to a standard queue": ["test_message_delay_is_more_than_15_minutes"],
  "expects moto's own address": ["test_create_queues_in_multiple_region", "test_get_queue_with_prefix"],
  "expects spaces in the JSON of a redrive policy": ["test_get_queue_attributes"],
  "expects another wording": ["test_change_message_visibility_on_unknown_receipt_handle", "test_delete_message_errors"],
};

test("moto's tests pass, apart from the known differences", async () => {
  await using server = await startPico();
  await using folder = await makeTemporaryFolder();
  const outcomesPath = join(folder.path, "outcomes.json");
  const environment = {
    TEST_SERVER_MODE: "true",
    TEST_SERVER_MODE_ENDPOINT: server.sqsUrl,
    MOTO_CALL_RESET_API: "false",
    OUTCOMES: outcomesPath,
    SKIPS_SLEEPERS: String(!IS_LONG),
    PYTHONPATH: PYTHON_SOURCES,
  };
  const words = [join(await installPython(), "python"), "-m", "pytest", "-q", "--tb=short", "-p", "moto_plugin", "-p", "no:cacheprovider"];
  await new Program([...words, ...FILES], { url: server.sqsUrl, environment, directory: await installMotoTests() }).finish([0, 1]);
  const outcomes: [string, { outcome: string; report: string }][] = Object.entries(await Bun.file(outcomesPath).json());
  const known = Object.values(KNOWN_FAILURES).flat();
  const surprises = outcomes.filter(([name, { outcome }]) => (outcome === "failed") !== known.includes(name));
  const count = (wanted: string) => outcomes.filter(([, { outcome }]) => outcome === wanted).length;
  console.log(`moto: ${count("passed")} passed, ${count("failed")} failed, ${count("skipped")} skipped by moto`);
  for (const [name, { outcome, report }] of surprises) console.log(`${name} ${outcome}\n${report}`);
  expect(surprises.map(([name]) => name)).toEqual([]);
  expect(count("passed")).toBeGreaterThanOrEqual(100);
});
