/** Runs the client's statements on a real Postgres, and compares what a real node then delivers with the result of `send` and `append`. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import type { Sql } from "postgres";
import { z } from "zod";
import {
  defineQueue,
  type OutboxJobOptions,
  type OutboxRecord,
  type OutboxStatement,
  PicoClient,
  type PicoQueue,
  type PicoRecord,
  type QueueMessage,
} from "../../../src/client/index.ts";
import { OUTBOX_ROW_BYTES_MAX } from "../../../src/domain/limits.ts";
import { OUTBOX_TABLES_SQL } from "../../../src/io/sql/outbox/tables.ts";
import { type ServingNode, serveNode } from "../../support/command.ts";
import { eventually } from "../../support/eventually.ts";
import { describeOnPostgres } from "../../support/postgres.ts";
import { makeTemporaryFolder, type TemporaryFolder } from "../../support/temporary-folder.ts";

const TEST_MS_MAX = 60_000;
const HOUR_MS = 3_600_000;
const AWKWARD_TEXT = "\ufeff'\"\\ $1 \\u0000 \n\t\u0001\u007f\u2028 é 😀";

/** Leaves out the position, and the order of the headers, which the table does not keep. */
function contentOf({ key, headers, body }: PicoRecord) {
  return { key, body, headers: headers.toSorted((left, right) => (left.name < right.name ? -1 : 1)) };
}

describeOnPostgres("statements of the outbox", (server) => {
  let folder: TemporaryFolder;
  let node: ServingNode;
  let client: PicoClient;
  let sql: Sql;
  let nameCount = 0;

  beforeAll(async () => {
    sql = server().client();
    await sql.unsafe(OUTBOX_TABLES_SQL);
    folder = await makeTemporaryFolder();
    node = await serveNode(folder.path, ["--outbox", server().url(), "--outbox-allow", "/"]);
    client = new PicoClient({ url: node.picoUrl });
  }, TEST_MS_MAX);

  afterAll(async () => {
    await sql.end();
    await node.stop();
    await folder[Symbol.asyncDispose]();
  }, TEST_MS_MAX);

  async function relay({ text, values }: OutboxStatement): Promise<void> {
    await sql.unsafe(text, values);
    const isRelayed = async () => (await sql`SELECT 1 FROM pico_outbox WHERE error IS NULL LIMIT 1`).length === 0;
    await eventually("the rows are relayed", isRelayed, TEST_MS_MAX);
    expect([...(await sql`DELETE FROM pico_outbox RETURNING error`)]).toEqual([]);
  }

  async function newQueue(): Promise<PicoQueue> {
    const queue = client.queue(`queue-${nameCount++}`);
    await queue.create({ backoffMs: 1, backoffMaxMs: 1 });
    return queue;
  }

  async function workOff(queue: PicoQueue, handle: (message: QueueMessage) => unknown = () => {}): Promise<QueueMessage[]> {
    const messages: QueueMessage[] = [];
    const handler = (message: QueueMessage) => {
      messages.push(message);
      return handle(message);
    };
    await queue.work(handler, { untilEmpty: true, onError: () => {} });
    return messages;
  }

  type Job = readonly [value: unknown, options?: OutboxJobOptions];

  /** Sends the jobs to three new queues: with `send`, with a statement for each, and with one for all. Each must show the same. */
  async function observeEachWay<Seen>(jobs: readonly Job[], observe: (queue: PicoQueue) => Promise<Seen>): Promise<Seen> {
    const direct = await newQueue();
    for (const [value, options] of jobs) await direct.send(value, options);
    const expected = await observe(direct);

    const single = await newQueue();
    for (const [value, options] of jobs) await relay(single.outboxStatement(value, options));
    expect(await observe(single)).toEqual(expected);

    const batched = await newQueue();
    await relay(batched.outboxBatchStatement(jobs.map(([value, options]) => ({ value, ...options }))));
    expect(await observe(batched)).toEqual(expected);
    return expected;
  }

  const contents = async (queue: PicoQueue) => (await workOff(queue)).map(contentOf);
  const values = async (queue: PicoQueue) => (await workOff(queue)).map((message) => message.json());
  const check = (name: string, run: () => Promise<void>) => test(name, run, TEST_MS_MAX);

  check("a value arrives with the bytes that send gives it", async () => {
    const sent = [{ z: 1, a: [1.5, 1e21, null] }, [1, 2], null, "", `${AWKWARD_TEXT} \0 \ud800`, new Date(0)];
    const jobs = sent.map((value): Job => [value]);
    expect(await observeEachWay(jobs, contents)).toHaveLength(sent.length);
  });

  check("a key and headers arrive as with send", async () => {
    const names = ["trace", "Trace", "__proto__", "7", AWKWARD_TEXT, "pico-subject"];
    const headers = [...names.map((name) => ({ name, value: AWKWARD_TEXT })), { name: "empty", value: "" }];
    const seen = await observeEachWay(
      [
        [1, { key: AWKWARD_TEXT, headers }],
        [2, { key: "" }],
        [3, { key: null, headers: [] }],
      ],
      contents,
    );
    expect(seen.map(({ headers }) => headers.length)).toEqual([headers.length, 0, 0]);
  });

  check("delayMs and deliverAt hold a job back, unless the time has passed", async () => {
    const jobs: Job[] = [
      ["later", { delayMs: HOUR_MS }],
      ["tomorrow", { deliverAt: new Date(Date.now() + 24 * HOUR_MS) }],
      ["now", { delayMs: 0 }],
      ["yesterday", { deliverAt: Date.now() - 24 * HOUR_MS }],
    ];
    const seen = await observeEachWay(jobs, async (queue) => {
      const received: QueueMessage[] = [];
      while (received.length < 2) received.push(...(await queue.receive({ max: 10, waitMs: 1000 })));
      return { due: received.map((message) => message.json()), delayed: (await queue.describe()).delayed };
    });
    expect(seen).toEqual({ due: ["now", "yesterday"], delayed: 2 });
  });

  for (const option of ["id", "unique"]) {
    check(`${option} drops a second job of the same name`, async () => {
      const jobs = ["a", "a", "b"].map((name, at): Job => [at, { [option]: name }]);
      expect(await observeEachWay(jobs, values)).toEqual([0, 2]);
    });
  }

  check("attemptsMax limits the attempts", async () => {
    const seen = await observeEachWay([[1, { attemptsMax: 2 }]], async (queue) => {
      const messages = await workOff(queue, () => Promise.reject(new Error("it fails")));
      return { attempts: messages.map(({ attempt }) => attempt), dead: (await queue.describe()).dead };
    });
    expect(seen).toEqual({ attempts: [1, 2], dead: 1 });
  });

  check("output stores the result under the reference that the worker sees", async () => {
    const result = await observeEachWay([[21, { output: true }]], async (queue) => {
      const [message] = await workOff(queue, (received) => 2 * Number(received.json()));
      return queue.job(message?.ref ?? "").result();
    });
    expect(result).toBe(42);
  });

  check("source reaches a queue on a topic of another name", async () => {
    await client.topic("/mail").create({ partitions: 3 });
    await client.queue("emails").create({ source: "/mail" });
    const emails = client.queue("emails");
    await relay(emails.outboxStatement(1, { source: "/mail", key: "k" }));
    await relay(emails.outboxBatchStatement([{ value: 2, key: "k" }], { source: "/mail" }));
    expect(await values(emails)).toEqual([1, 2]);
  });

  for (const method of ["create", "ensure", "describe"] as const) {
    check(`a handle that has seen another source in ${method} requires it`, async () => {
      await client.queue("letters").create({ source: "/post" });
      const letters = client.queue("letters");
      await letters[method]();
      expect(() => letters.outboxStatement(1)).toThrow('pass { source: "/post" }');
      expect(() => letters.outboxBatchStatement([{ value: 1 }])).toThrow('pass { source: "/post" }');
      await relay(letters.outboxStatement(method, { source: "post" }));
      expect(await values(letters)).toEqual([method]);
    });
  }

  check("the records of a stream and of a topic arrive as with append", async () => {
    const records: OutboxRecord[] = [
      { key: "k", body: AWKWARD_TEXT, headers: [{ name: "a", value: "1" }] },
      { key: "k", body: "" },
      { key: "k", body: null },
    ];
    const direct = client.stream("/direct");
    const stream = client.stream("/stream");
    const topic = client.topic("/topic");
    await Promise.all([direct.create(), stream.create(), topic.create({ partitions: 3 })]);
    await direct.append([...records, "alone"]);
    await relay(stream.outboxStatement(records));
    await relay(stream.outboxStatement("alone"));
    await relay(topic.outboxStatement(records));
    const read = async (name: string) => (await Array.fromAsync(client.topic(name).records({ live: "off" }))).map(contentOf);
    const expected = await read("/direct");
    expect(await read("/stream")).toEqual(expected);
    expect(await read("/topic")).toEqual(expected.slice(0, records.length));
  });

  check("a defined queue's committed jobs are parsed and have results, and an invalid one does not reach Postgres", async () => {
    const mail = defineQueue(client, "typed", { body: z.object({ to: z.email(), at: z.coerce.date<Date>() }), result: z.string() });
    await mail.create();
    const at = new Date(5000);
    const rolledBack = sql.begin(async (transaction) => {
      await transaction(...mail.outboxStatement({ to: "lost@example.com", at }).template);
      await transaction(...mail.outboxStatement({ to: "nobody", at }).template);
    });
    await expect(rolledBack).rejects.toMatchObject({ code: "bad_request", message: expect.stringContaining("to: Invalid email") });
    await relay(mail.outboxStatement({ to: "ada@example.com", at }, { headers: { tenant: "a" } }));
    await relay(mail.outboxBatchStatement([{ value: { to: "grace@example.com", at }, headers: { tenant: "b" } }]));

    const refs: string[] = [];
    await mail.work(
      (job) => {
        refs.push(job.ref);
        const tenant = job.headers.find(({ name }) => name === "tenant")?.value ?? undefined;
        return `${job.data.to} ${job.data.at.getTime()} ${new TextDecoder().decode(tenant)}`;
      },
      { untilEmpty: true },
    );
    expect(await Promise.all(refs.map((ref) => mail.job(ref).result()))).toEqual(["ada@example.com 5000 a", "grace@example.com 5000 b"]);
  });

  check("a batch keeps its order with more values than a statement has parameters, and may be empty", async () => {
    const stream = client.stream("/many");
    await stream.create();
    const bodies = Array.from({ length: 17_000 }, (_, at) => String(at));
    await relay(stream.outboxStatement([]));
    await relay(stream.outboxStatement(bodies));
    expect((await Array.fromAsync(stream.records({ live: "off" }))).map((record) => record.text())).toEqual(bodies);
  });

  check("the client and the table agree on the largest row, to the byte", async () => {
    const stream = client.stream("/large");
    await stream.create();
    const headers = ["a", AWKWARD_TEXT].map((name) => ({ name, value: AWKWARD_TEXT }));
    const statementOf = (length: number) => stream.outboxStatement({ key: "é", headers, body: "x".repeat(length) });
    const headerMap = sql.json(Object.fromEntries(headers.map(({ name, value }) => [name, value])));
    const [rest] = await sql`SELECT octet_length(concat('/large', 'é', ${headerMap}::jsonb)) AS bytes`;
    const lengthMax = OUTBOX_ROW_BYTES_MAX - rest?.bytes;
    expect(() => statementOf(lengthMax + 1)).toThrow(`has ${OUTBOX_ROW_BYTES_MAX + 1} bytes`);
    await relay(statementOf(lengthMax));
    expect((await Array.fromAsync(stream.records({ live: "off" }))).map(({ body }) => body?.length)).toEqual([lengthMax]);
  });

  check("the template runs in Bun's SQL", async () => {
    const queue = await newQueue();
    await using database = new Bun.SQL(server().url(), { max: 1 });
    await database(...queue.outboxStatement("from Bun").template);
    await relay(queue.outboxBatchStatement([]));
    expect(await values(queue)).toEqual(["from Bun"]);
  });

  check("the template runs in a transaction of postgres.js, and a rollback sends nothing", async () => {
    const queue = await newQueue();
    const failing = sql.begin(async (transaction) => {
      await transaction(...queue.outboxStatement("rolled back").template);
      throw new Error("the order is invalid");
    });
    await expect(failing).rejects.toThrow("the order is invalid");
    await sql.begin((transaction) => transaction(...queue.outboxStatement("committed").template));
    await relay(queue.outboxBatchStatement([]));
    expect(await values(queue)).toEqual(["committed"]);
  });
});
