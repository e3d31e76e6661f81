/** Changes every setting through every route and protocol that offers it. Each way needs the same operations, and a refusal changes nothing. */
import { afterAll, describe, expect, test } from "bun:test";
import { inspect } from "node:util";
import { ConfigResourceTypes } from "kafkajs";
import { AUDIENCES } from "../../../src/domain/auth/scope.ts";
import { QUEUE_SETTINGS } from "../../../src/wire/queue-settings.ts";
import { SETTINGS } from "../../../src/wire/stream-settings.ts";
import { KAFKA_ON_ANY_PORT } from "../../api/kafka/support/nodes.ts";
import { startSqsNode } from "../../api/sqs/support/sqs-node.ts";
import { withKafkaAdmin } from "../../docs/permissions/action.ts";
import { Caller, REQUIRES_TOKENS } from "../../docs/permissions/caller.ts";
import { setSqsLabels } from "../../support/sqs-labels.ts";

const OPERATIONS = ["read", "create", "append", "trim", "delete"];
const REFUSAL = /status 403|AUTHORIZATION_FAILED|AccessDenied/;

const node = await startSqsNode({ ...REQUIRES_TOKENS, kafka: KAFKA_ON_ANY_PORT });
afterAll(() => node[Symbol.asyncDispose]());
const root = Caller.root(node);
await root.http("PUT", "/_sys/queues/letters");
let nameCount = 0;

const nextName = () => `name${++nameCount}`;
const holderOf = (ops) => root.issue(nextName(), { ops, streams: [{ prefix: "/" }], audiences: AUDIENCES });

async function expectNeeds(needed, change, readSettings) {
  const before = await readSettings();
  for (const missing of needed) {
    const holder = await holderOf(OPERATIONS.filter((operation) => operation !== missing));
    const outcome = await change(holder).catch((error) => error);
    expect(inspect(outcome, { depth: 5 }), `without ${missing}`).toMatch(REFUSAL);
    expect(await readSettings(), `without ${missing}`).toEqual(before);
  }
  await change(await holderOf(needed));
  expect(await readSettings()).not.toEqual(before);
}

describe("a queue", () => {
  const redrivePolicy = JSON.stringify({ deadLetterTargetArn: "arn:aws:sqs:us-east-1:000000000000:letters", maxReceiveCount: 2 });
  /** Every change needs `read` and `create`, and `also` lists what else it needs. */
  const CHANGES = [
    { setting: "attemptsMax", to: 2 },
    { setting: "backoffMs", to: 2000 },
    { setting: "backoffMaxMs", to: 9000 },
    { setting: "leaseMs", to: 5000, sqs: { VisibilityTimeout: "5" } },
    { setting: "delayMs", to: 5000, sqs: { DelaySeconds: "5" } },
    { setting: "deduplicationMs", to: 5000 },
    { setting: "deadLetters", to: "/letters", also: ["append"], sqs: { RedrivePolicy: redrivePolicy } },
    { setting: "trim", from: false, to: true, also: ["trim"] },
    { setting: "trim", to: false },
    { setting: "historyMax", to: 5 },
    { setting: "outputTtlMs", to: 600_000 },
    { setting: "hideErrors", to: false },
    { setting: "finishedJobs", to: "/finished", also: ["append"] },
    { setting: "keepFinishedMs", to: 172_800_000 },
    { setting: "keepFinishedMs", to: 0, also: ["trim"] },
    { setting: "concurrencyMax", to: 5 },
    { setting: "keyConcurrencyMax", to: 5 },
    { setting: "keyRateMax", to: 5 },
    { setting: "keyRatePeriodMs", to: 5000 },
    { setting: "rateMax", to: 5 },
    { setting: "ratePeriodMs", to: 5000 },
    { setting: "paused", to: true },
    { setting: "fair", to: true },
    { setting: "protected", to: true, also: ["trim"] },
    { setting: "protected", from: true, to: false, also: ["trim", "delete"] },
    { setting: "labels", to: { team: "billing" }, sqs: { MaximumMessageSize: "2048" } },
  ];

  const setAttributes = async (caller, name, Attributes) => (await caller.sqs()).queue(name).call("SetQueueAttributes", { Attributes });

  test("has no setting that these tests leave out", () => {
    const changeable = Object.keys(QUEUE_SETTINGS).filter((name) => !QUEUE_SETTINGS[name].isFixed);
    expect(new Set(CHANGES.map(({ setting }) => setting))).toEqual(new Set(changeable));
  });

  for (const { setting, from, to, also = [], sqs } of CHANGES) {
    const body = { [setting]: to };
    const ways = {
      PATCH: (caller, name) => caller.http("PATCH", `/_sys/queues/${name}`, body),
      "PUT with update": (caller, name) => caller.http("PUT", `/_sys/queues/${name}?update=true`, body),
    };
    // A plain create changes no other setting of a queue that exists.
    if (body.protected === true) ways.PUT = (caller, name) => caller.http("PUT", `/_sys/queues/${name}`, body);
    if (sqs !== undefined) ways.SQS = (caller, name) => setAttributes(caller, name, sqs);
    const needed = ["read", "create", ...also];

    test.each(Object.entries(ways))(`needs ${needed.join(", ")} for ${JSON.stringify(body)} through %s`, async (_, change) => {
      const name = nextName();
      await root.http("PUT", `/_sys/queues/${name}`, { [setting]: from });
      const readSetting = async () => (await root.http("GET", `/_sys/queues/${name}`))[setting];
      await expectNeeds(needed, (caller) => change(caller, name), readSetting);
    });
  }

  test("needs read, create, trim for the retention of its source through SQS", async () => {
    const name = nextName();
    await root.http("PUT", `/_sys/queues/${name}`);
    const change = (caller) => setAttributes(caller, name, { MessageRetentionPeriod: "60" });
    await expectNeeds(["read", "create", "trim"], change, () => root.http("GET", `/_streams/${name}`));
  });

  test("keeps its retention after a repeated CreateQueue by a token without create", async () => {
    const name = nextName();
    await root.http("PUT", `/_sys/queues/${name}`);
    await setSqsLabels({ "sqs:MessageRetentionPeriod": "60" }, () => root.http("PATCH", `/_sys/queues/${name}`, {}));
    const before = await root.http("GET", `/_streams/${name}`);
    await (await (await holderOf(["read", "trim"])).sqs()).createQueue(name);
    expect(await root.http("GET", `/_streams/${name}`)).toEqual(before);
  });
});

describe("a stream or topic", () => {
  const ELASTIC = { "pico-segments": "1..8" };
  /** Every change needs `create` and `trim`. `headers` are those of the create. */
  const CHANGES = [
    { setting: "partitions", to: 3, headers: { "pico-partitions": "2" } },
    { setting: "retentionMs", to: 60_000 },
    { setting: "retentionBytes", to: 100_000_000 },
    { setting: "compact", to: true, kafka: { name: "cleanup.policy", value: "compact" } },
    { setting: "tombstoneRetentionMs", to: 60_000 },
    { setting: "compactMinLagMs", to: 60_000 },
    { setting: "compactMaxLagMs", to: 60_000 },
    { setting: "compactDirtyRatio", to: 0.25 },
    { setting: "compactRetention", to: "ignore" },
    { setting: "kafkaMaxMessageBytes", to: 60_000 },
    { setting: "kafkaTimestampType", to: "LogAppendTime" },
    { setting: "kafkaTimestampAheadMs", to: 60_000 },
    { setting: "valueFormat", to: "registry" },
    { setting: "keyFormat", to: "registry" },
    { setting: "schemaContext", to: ".staging" },
    { setting: "avroBytes", to: "prefixed" },
    { setting: "protected", to: true },
    { setting: "protected", to: false, also: ["delete"], headers: { "pico-protected": "true" } },
    { setting: "minSegments", to: 2, headers: ELASTIC },
    { setting: "maxSegments", to: 3, headers: ELASTIC },
    { setting: "splitRecordsPerSec", to: 500, headers: ELASTIC },
    { setting: "splitBytesPerSec", to: 500_000, headers: ELASTIC },
    { setting: "splitAfterMs", to: 70_000, headers: ELASTIC },
    { setting: "mergeAfterMs", to: 700_000, headers: ELASTIC },
    { setting: "files", to: "parquet" },
    { setting: "filesIntervalMs", to: 70_000, headers: { "pico-files": "parquet" } },
    { setting: "tableRetentionDays", to: 90 },
    { setting: "columns", to: [{ name: "total", type: "long" }], headers: { "pico-files": "parquet" } },
  ];

  function alterConfig(caller, name, config) {
    const resources = [{ type: ConfigResourceTypes.TOPIC, name, configEntries: [config] }];
    return withKafkaAdmin(caller, (admin) => admin.alterConfigs({ validateOnly: false, resources }));
  }

  test("has no setting that these tests leave out", () => {
    const changeable = SETTINGS.map(({ name }) => name).filter((name) => name !== "contentType");
    expect(new Set(CHANGES.map(({ setting }) => setting))).toEqual(new Set([...changeable, "columns"]));
  });

  for (const { setting, to, also = [], headers, kafka } of CHANGES) {
    const body = { [setting]: to };
    const ways = {
      Pico: (caller, name) => caller.http("PATCH", `/_streams/${name}`, body),
      "Durable Streams": (caller, name) => caller.durable("PATCH", `/_streams/${name}`, body),
    };
    const config = kafka ?? { name: SETTINGS.find(({ name }) => name === setting)?.kafka?.name, value: String(to) };
    if (config.name !== undefined) ways.Kafka = (caller, name) => alterConfig(caller, name, config);
    const needed = ["create", "trim", ...also];

    test.each(Object.entries(ways))(`needs ${needed.join(", ")} for ${JSON.stringify(body)} through %s`, async (_, change) => {
      const name = nextName();
      await root.http("PUT", `/${name}`, undefined, headers);
      const readSetting = async () => (await root.http("GET", `/_streams/${name}`))[setting];
      await expectNeeds(needed, (caller) => change(caller, name), readSetting);
    });
  }
});
