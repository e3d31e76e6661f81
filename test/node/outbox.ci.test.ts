/** The outbox in a whole node. The rules of a round are tested in `test/services/outbox`. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { POSTGRES_PASSWORD } from "../../scripts/postgres.ts";
import { FlagValues } from "../../src/cli/framework/flag-values.ts";
import { readServeSettings } from "../../src/cli/server/serve-settings.ts";
import { PicoClient } from "../../src/client/index.ts";
import { KIB } from "../../src/lib/units.ts";
import type { Settings } from "../../src/node/config/settings.ts";
import { Application, configOf, numbered } from "../services/outbox/application.ts";
import { eventually } from "../support/eventually.ts";
import { receiveInOrder, untilInView } from "../support/fair-queue.ts";
import { MemoryNode } from "../support/memory-node.ts";
import { noted } from "../support/noted-log.ts";
import { describeOnPostgres } from "../support/postgres.ts";

setDefaultTimeout(120_000);

function outboxOf(url: string): Pick<Settings, "outbox"> {
  return { outbox: { config: configOf(url), allowedPrefixes: ["/"], pollMs: 10 } };
}

async function bodiesOf(node: MemoryNode, stream: string): Promise<string[]> {
  const records = (await (await fetch(`${node.pico}${stream}?count=10000&bytes=4000000`)).json()) as { body: string }[];
  return records.map(({ body }) => body);
}

function drained(application: Application): Promise<void> {
  return eventually("the outbox is drained", () => application.isDrained().catch(() => false));
}

async function failureCountOf(node: MemoryNode): Promise<number> {
  const { loops } = (await (await fetch(`${node.admin}/admin/activity`)).json()) as { loops: { name: string; failures: number }[] };
  return loops.find(({ name }) => name === "outbox")?.failures ?? 0;
}

test("a database that never responds delays neither the start, nor requests, nor the stop", async () => {
  const accepted = Promise.withResolvers<net.Socket>();
  const listener = net.createServer(accepted.resolve);
  await new Promise<void>((resolve) => listener.listen(0, "127.0.0.1", resolve));
  const { port } = listener.address() as net.AddressInfo;
  const { log, lines } = noted();
  // A stop that waited for the connection would exceed its own time limit, and reject.
  const node = await MemoryNode.start(outboxOf(`postgres://app:hush@127.0.0.1:${port}/app?connect_timeout=60`), log);
  const socket = (await accepted.promise).on("error", () => {}).resume();
  expect((await fetch(`${node.pico}/events`, { method: "PUT" })).status).toBe(201);
  await node[Symbol.asyncDispose]();
  await eventually("the node has closed the connection", async () => socket.closed);
  listener.close();
  expect(lines.filter(({ text }) => text.includes("outbox"))).toEqual([]);
});

describeOnPostgres("a node with an outbox", (server) => {
  test("logs a missing table and an outage once each, with the remedy and without the password, and then their ends", async () => {
    await using application = await Application.create(server(), false);
    const { log, lines } = noted();
    await using node = await MemoryNode.start(outboxOf(application.url), log);
    const outboxLines = () => lines.map(({ text }) => text).filter((text) => text.includes("outbox"));
    const worksAgain = () => eventually("it works again", async () => outboxLines().at(-1) === "info: the outbox works again");
    await eventually("it has failed three times", async () => (await failureCountOf(node)) >= 3);
    expect((await fetch(`${node.pico}/events`, { method: "PUT" })).status).toBe(201);
    await application.createTables();
    await application.insert("/events", ["one"]);
    await worksAgain();

    const failureCount = await failureCountOf(node);
    await server().halt("SIGINT");
    await eventually("it has failed three more times", async () => (await failureCountOf(node)) >= failureCount + 3);
    expect((await fetch(`${node.admin}/ready`)).status).toBe(200);
    const shown = await Promise.all(
      ["/admin/activity", "/admin/cluster", "/metrics"].map(async (path) => (await fetch(node.admin + path)).text()),
    );
    await server().resume();
    await application.insert("/events", ["two"], application.connect());
    await worksAgain();
    await drained(application);

    expect(await bodiesOf(node, "/events")).toEqual(["one", "two"]);
    expect(outboxLines()).toEqual([
      expect.stringMatching(/^warn: .*"pico_outbox" does not exist; create the tables with the SQL that pico outbox sql prints.*ORM/),
      "info: the outbox works again",
      expect.stringMatching(/^warn: .*check that the database is running/),
      "info: the outbox works again",
    ]);
    expect(shown.join() + Bun.inspect(lines, { depth: 10 })).not.toContain(POSTGRES_PASSWORD.replace(/\W+$/, ""));
  });

  test("an id leads to its row's job, and drops a row that comes while that is unfinished, or was created within its window", async () => {
    await using application = await Application.create(server());
    await using node = await MemoryNode.start(outboxOf(application.url));
    const queue = new PicoClient({ url: node.pico }).queue<number>("emails");
    await queue.create({ deduplicationMs: 600_000 });
    /** Each job's value is its age in minutes. */
    const insert = async (ages: string): Promise<void> => {
      await application.sql`
        INSERT INTO pico_outbox (stream, body, headers, created_at)
        SELECT '/emails', minutes, '{"pico-message-id": "a"}', now() - minutes * interval '1 minute'
        FROM unnest(${ages}::text::float8[]) minutes`;
      await drained(application);
    };
    const delivered: number[] = [];
    const work = () => queue.work((message) => delivered.push(message.json()), { untilEmpty: true });
    await insert("{30, 29, 4, -60}");
    const { ref } = await (await fetch(`${node.pico}/_sys/queues/emails/ref?id=a`)).json();
    expect((await queue.job(ref).describe()).message?.json()).toBe(30);
    await work();
    // The window counts from the first row's creation. The row of age 0 is beyond it, and then holds the id against the last.
    await insert("{35, 25, 0, 90}");
    await work();
    // An old row that is brought back repeats no recent one.
    await insert("{90}");
    await work();
    expect(delivered).toEqual([30, 0, 90]);
  });

  test("reports a row that every scan finds and no round can load as its problem, until that ends", async () => {
    await using application = await Application.create(server());
    await application.sql.unsafe(`ALTER TABLE pico_outbox DROP CONSTRAINT pico_outbox_pkey;
      INSERT INTO pico_outbox (id, stream, error) OVERRIDING SYSTEM VALUE VALUES (7, '/events', 'failed'), (7, '/events', NULL)`);
    await using node = await MemoryNode.start(outboxOf(application.url));
    await fetch(`${node.pico}/events`, { method: "PUT" });
    const readProblem = async () => ((await (await fetch(`${node.admin}/admin/outbox`)).json()) as { problem: string | null }).problem;
    await eventually("the status names the row", async () => (await readProblem())?.includes("row 7 of pico_outbox") === true);
    await application.sql`DELETE FROM pico_outbox WHERE error IS NOT NULL`;
    await drained(application);
    await eventually("the problem has ended", async () => (await readProblem()) === null);
  });

  test("reports a trigger that cancels the deletes as its problem", async () => {
    await using application = await Application.create(server());
    await application.sql.unsafe(`
      CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
      CREATE TRIGGER audit BEFORE DELETE ON pico_outbox FOR EACH ROW EXECUTE FUNCTION audit()`);
    await using node = await MemoryNode.start(outboxOf(application.url));
    await fetch(`${node.pico}/events`, { method: "PUT" });
    await application.insert("/events", ["one"]);
    await eventually("the status names the trigger", async () => {
      const { problem } = (await (await fetch(`${node.admin}/admin/outbox`)).json()) as { problem: string | null };
      return problem?.includes("a trigger or rule keeps row 1") === true;
    });
    expect(await bodiesOf(node, "/events")).toEqual(["one"]);
  });

  test("a fair queue obeys the priorities of a statement, of a batch and of a row's header", async () => {
    await using application = await Application.create(server());
    await using node = await MemoryNode.start(outboxOf(application.url));
    const queue = new PicoClient({ url: node.pico }).queue<string>("emails");
    await queue.create({ fair: true });
    const batch = queue.outboxBatchStatement([{ value: "plain" }, { value: "batch", priority: 3 }]);
    for (const { text, values } of [queue.outboxStatement("low", { priority: -1 }), batch]) await application.sql.unsafe(text, [...values]);
    await application.sql`INSERT INTO pico_outbox (stream, body, headers) VALUES ('/emails', '"row"', '{"pico-priority": "7"}')`;
    await drained(application);
    await untilInView(queue, 4);
    expect(await receiveInOrder(queue, 4)).toEqual(['"row" 7', '"batch" 3', '"plain" 0', '"low" -1']);
  });

  test("a row's headers steer its job, and a row that names the queue is told the source", async () => {
    await using application = await Application.create(server());
    await using node = await MemoryNode.start(outboxOf(application.url));
    const queue = new PicoClient({ url: node.pico }).queue<string>("emails");
    await queue.create({ source: "/mail" });
    await application.sql`
      INSERT INTO pico_outbox (stream, body, headers) VALUES
        ('/mail', '"delayed"', jsonb_build_object('pico-deliver-at', ${String(Date.now() + 3600_000)}::text)),
        ('/mail', '"first"', '{"pico-message-id": "7"}'), ('/mail', '"duplicate"', '{"pico-message-id": "7"}'),
        ('emails', '"by name"', NULL), ('/mail', '"last"', NULL)`;
    await application.sql`INSERT INTO pico_outbox (stream, created_at) VALUES ('/emails', now() - interval '2 hours')`;
    await drained(application);
    const values: string[] = [];
    while (!values.includes("last")) values.push(...(await queue.receive({ max: 10, waitMs: 1000 })).map((message) => message.json()));
    expect(values).toEqual(["first", "last"]);
    const hint = expect.stringContaining('to send to the queue "emails", set stream to its source "/mail"');
    expect((await application.rows()).map(({ error }) => error)).toEqual([hint, hint]);
  });

  test("in a cluster, rows reach another node's stream within its request size, and go on when the lease holder stops", async () => {
    await using application = await Application.create(server());
    const directory = mkdtempSync(join(tmpdir(), "pico-outbox-"));
    const metadataUrl = server().url(await server().makeDatabase());
    const start = (nodeId: number) => {
      const environment = { PICO_META_URL: metadataUrl, PICO_WAL: "meta?allowUnsafe=true", PICO_DATA_DIR: directory };
      const { metadata, storage, wal } = readServeSettings(new FlagValues(new Map(), environment), directory);
      // The balancer moves no streams to a node without slots.
      const own = { nodeId, slots: nodeId - 1, requestBytesMax: 64 * KIB };
      return MemoryNode.start({ metadata, storage, wal, ...own, ...outboxOf(application.url) });
    };
    try {
      await using holder = await start(1);
      await application.insert("no slash", ["fails"]);
      // Only the lease holder drains it.
      await drained(application);
      await using owner = await start(2);
      await fetch(`${owner.pico}/events`, { method: "PUT" });
      const bodies = numbered(1000, "x".repeat(500));
      await application.insert("/events", bodies);
      await drained(application);
      await holder[Symbol.asyncDispose]();
      await application.insert("/events", ["after"]);
      await drained(application);
      expect(await bodiesOf(owner, "/events")).toEqual([...bodies, "after"]);
    } finally {
      rmSync(directory, { recursive: true, force: true });
    }
  });
});
