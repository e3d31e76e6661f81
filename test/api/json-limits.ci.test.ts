/** No listener parses JSON whose values would fill the node's memory, and a job's own JSON of that kind is still stored and served. */
import { expect, spyOn, test } from "bun:test";
import { fromRecord, SQS_HEADERS, textHeader } from "../../src/api/sqs/message-record.ts";
import { JSON_VALUES_MAX } from "../../src/domain/limits.ts";
import { checkPeerRequest, decodePeerMessage, encodePeerMessage } from "../../src/services/ownership/peer-format.ts";
import { fromEventRecord } from "../../src/services/queues/definitions/output-streams.ts";
import { rerunMarkOf } from "../../src/services/queues/definitions/rerun-mark.ts";
import { toStorableEnd } from "../../src/services/queues/workflows/children/end-limits.ts";
import { PICO_JSON_BATCH_TYPE } from "../../src/wire/header-names.ts";
import { RERUN_HEADER } from "../../src/wire/jobs.ts";
import { QUEUE_SETTLE_MAX } from "../../src/wire/queue-settings.ts";
import { PayloadCluster } from "../services/payloads/payload-cluster.ts";
import { JobRequests } from "../services/queues/job-requests.ts";

const DEEP = "[".repeat(JSON_VALUES_MAX) + "]".repeat(JSON_VALUES_MAX);
const WIDE = `[${Array(JSON_VALUES_MAX).fill("{}")}]`;
const TEXTS = { deep: DEEP, wide: WIDE };
const EXCESSES = { deep: "is nested more than 1000 levels deep; flatten it", wide: "has more than 250000 JSON values; send fewer" };
const SHAPES = ["deep", "wide"] as const;

/** Fails at the end of its scope if one of the large texts has been parsed meanwhile. */
function forbidParsing(): Disposable {
  const parse = spyOn(JSON, "parse");
  return {
    [Symbol.dispose]() {
      const count = parse.mock.calls.filter(([text]) => text.includes(DEEP) || text.includes(WIDE)).length;
      parse.mockRestore();
      expect(count).toBe(0);
    },
  };
}

async function send(queue: JobRequests, path: string, body?: string): Promise<string> {
  const response = await fetch(`${queue.node.url}/_sys/queues/jobs${path}`, body === undefined ? {} : { method: "POST", body });
  return `${response.status} ${await response.text()}`;
}

async function leaseJob(cluster: PayloadCluster) {
  const queue = await JobRequests.create(cluster, { leaseMs: 3_600_000 });
  await queue.post({ output: true });
  const { ref, receipt } = await queue.receiveOne();
  return { queue, ref, receipt };
}

test.each(SHAPES)("a %s body of a route is refused before it is parsed", async (shape) => {
  await using cluster = new PayloadCluster();
  const { queue, ref, receipt } = await leaseJob(cluster);
  const text = TEXTS[shape];
  using _ = forbidParsing();
  const responses = [
    await send(queue, "/pause-key", `{"key":${text}}`),
    // These routes take a job's own values, but not in these places.
    await send(queue, `/messages/${ref}/output`, `{"result":[],"receipt":${text}}`),
    await send(queue, "/reports", `{"requests":[{"progress":[]},"result",${text}]}`),
    await send(queue, `/messages/${ref}/steps`, `{"receipt":"${receipt}","from":0,"step":{"type":"call","name":"a","value":${text}}}`),
  ];
  for (const response of responses) expect(response).toMatch(new RegExp(`^400 .*${EXCESSES[shape]}`));
});

test.each(SHAPES)("a %s member of a batch is refused, and such a record is stored", async (shape) => {
  await using cluster = new PayloadCluster();
  const url = `${(await cluster.start()).url}/events`;
  await fetch(url, { method: "PUT" });
  const append = (body: string) => fetch(url, { method: "POST", body, headers: { "content-type": PICO_JSON_BATCH_TYPE } });
  const text = TEXTS[shape];
  expect((await append(JSON.stringify({ records: [{ body: text }] }))).status).toBe(200);
  using _ = forbidParsing();
  for (const body of [`{"records":[{"body":"a","x":${text}}]}`, `{"records":[{"body":"a"}],"x":{"y":${text}}}`]) {
    expect(await (await append(body)).text()).toContain(EXCESSES[shape]);
  }
  expect(await (await append(`[${Array(1001).fill("[]")}]`)).text()).toContain("more than 1000 lists");
});

test("the largest settlement is accepted", async () => {
  await using cluster = new PayloadCluster();
  const { queue, receipt } = await leaseJob(cluster);
  const failure = { receipt, error: "e", failedStep: "s" };
  const items = {
    ack: receipt,
    retry: { ...failure, delayMs: 0 },
    reject: failure,
    release: receipt,
    snooze: { receipt, delayMs: 0 },
    extend: { receipt, leaseMs: 1000 },
    check: receipt,
  };
  const lists = Object.entries(items).map(([name, item]) => [name, Array(QUEUE_SETTLE_MAX).fill(item)]);
  expect(await send(queue, "/settle", JSON.stringify(Object.fromEntries(lists)))).toStartWith("200");
});

test.each(SHAPES)("%s progress and results are stored and read without being parsed", async (shape) => {
  await using cluster = new PayloadCluster();
  const { queue, ref, receipt } = await leaseJob(cluster);
  const text = TEXTS[shape];
  using _ = forbidParsing();
  const output = `/messages/${ref}/output`;
  expect(await send(queue, output, `{"receipt":"${receipt}","result":${text.replace("]", ",]")}}`)).toStartWith("400");
  expect(await send(queue, output, `{"progress" : [1,${text}],"seq":0,"receipt":"${receipt}"}`)).toStartWith("200");
  expect((await send(queue, `${output}?from=0`)).includes('{"type":"progress","value":1}')).toBe(true);
  expect((await send(queue, `${output}?from=1`)).includes(`{"type":"progress","value":${text}}`)).toBe(true);
  const batch = `{"requests":[{"result":${text},"ref":"${ref}","seq":1,"receipt":"${receipt}"}]}`;
  expect(await send(queue, "/reports", batch)).toContain('"status":"finished"');
  expect((await send(queue, output)).includes(`"end":{"type":"result","value":${text}}`)).toBe(true);
});

test("a step and a signal may have more values than a request, and a repeat of the signal is recognized", async () => {
  await using cluster = new PayloadCluster();
  const { queue, ref, receipt } = await leaseJob(cluster);
  using _ = forbidParsing();
  const step = `{"receipt":"${receipt}","from":0,"step":{"type":"step","name":"load","value":${WIDE}}}`;
  expect(await send(queue, `/messages/${ref}/steps`, step)).toStartWith("200");
  expect((await send(queue, `/messages/${ref}/steps`)).includes(WIDE)).toBe(true);
  const signal = (value: string) => send(queue, `/messages/${ref}/signals`, `{"name":"approval","value":${value}}`);
  expect(await signal(WIDE)).toContain('"accepted":true');
  expect(await signal(WIDE.replace(",", " , "))).toContain('"accepted":true');
  expect(await signal(WIDE.replace("{}", "[]"))).toContain('"accepted":false');
});

test.each(SHAPES)("%s JSON that a client has put into a header or an output is not parsed", (shape) => {
  const text = TEXTS[shape];
  const record = { key: null, body: Buffer.from("a"), headers: [textHeader(SQS_HEADERS.types, text), textHeader(RERUN_HEADER, text)] };
  using _ = forbidParsing();
  expect(fromRecord(record).body).toBe("a");
  expect(rerunMarkOf(record)).toBeNull();
  const event = `{"type":"dead","error":${text},"outcome":${text}}`;
  expect(fromEventRecord({ text: event }).type).toBe("dead");
  expect(toStorableEnd(event)).toBe('{"type":"dead","error":""}');
});

test("a request from another node may have four times as many values as that of a client", () => {
  const decode = (count: number) => decodePeerMessage(encodePeerMessage({ list: Array(count).fill(0) }), checkPeerRequest);
  expect(() => decode(JSON_VALUES_MAX + 1)).not.toThrow();
  expect(() => decode(4 * JSON_VALUES_MAX)).toThrow("a request from another node has more than 1000000 JSON values");
});
