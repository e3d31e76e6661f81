/** What `pico queue ls` and `pico queue jobs` print on a terminal, and that a pipe gets none of it. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { TerminalTable } from "../../../src/cli/output/terminal-table.ts";
import { runProgram } from "../../../src/cli/program.ts";
import { PicoClient } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { FakeProcess } from "../fake-process.ts";

setDefaultTimeout(120_000);
const WIDTH = 120;

let node: MemoryNode;
let client: PicoClient;

beforeAll(async () => {
  node = await MemoryNode.start();
  client = new PicoClient({ url: node.pico });
});
afterAll(() => node[Symbol.asyncDispose]());

/** The command's clock moves only if a test advances it, so a slow machine misses no count. */
function start(line: string, { isOutputTerminal = true, url = node.pico, width = WIDTH } = {}) {
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: url }, isOutputTerminal });
  const clock = new ManualClock(Date.now());
  const exited = runProgram(line.split(" "), Object.assign(self, { clock, outputWidth: () => width }));
  const ended = exited.then((exitCode) => {
    expect(exitCode).toBe(0);
    const lines = self.outputText.split("\n").slice(0, -1);
    return { output: self.outputText, errors: self.errorText, lines, rows: lines.map((text) => text.split(/ {2,}/)) };
  });
  return { clock, ended };
}

const pico = (...call: Parameters<typeof start>) => start(...call).ended;

/** Serves a list of queues, and passes the request for each one's counts to `describe`. */
function serveQueues(names: readonly string[], describe: (name: string) => Response | Promise<Response>) {
  return Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch(request) {
      const [, , , name] = new URL(request.url).pathname.split("/");
      return name === undefined ? Response.json({ items: names }) : describe(name);
    },
  });
}

test("ls has the counts on a terminal, and only the names in a pipe", async () => {
  await client.queue("ls-empty").create();
  const queue = client.queue("ls-paused");
  await queue.create({ paused: true });
  await Promise.all([queue.send("a"), queue.send("b")]);

  expect((await pico("queue ls ls-*")).rows).toEqual([
    ["NAME", "READY", "LEASED", "DELAYED", "DEAD", "OLDEST", "STATE"],
    ["ls-empty", "0", "0", "0", "0", "-", "active"],
    ["ls-paused", "2", "0", "0", "0", expect.any(String), "paused"],
  ]);
  expect((await pico("queue ls ls-*", { isOutputTerminal: false })).output).toBe("ls-empty\nls-paused\n");
  expect((await pico("queue ls ls-e* --json")).output).toBe('{"name":"ls-empty"}\n');
  expect((await pico("queue ls none")).output).toBe("");
});

test("ls lists thousands of queues, and counts only the first hundred", async () => {
  await client.queue("model").create();
  const status = await (await fetch(`${node.pico}/_sys/queues/model`)).text();
  const names = Array.from({ length: 2500 }, (_, at) => `q${at}`);
  const described: string[] = [];
  await using server = serveQueues(names, (name) => {
    described.push(name);
    return new Response(status);
  });

  const { rows, errors } = await pico("queue ls", { url: server.url.origin });
  expect(described.sort()).toEqual(names.slice(0, 100).sort());
  expect(rows.map(([name]) => name)).toEqual(["NAME", ...names]);
  expect([rows[100]?.[1], rows[101]?.[1]]).toEqual(["0", "-"]);
  expect(errors).toBe("pico: only the first 100 of 2500 queues are counted; for others, run pico queue ls PREFIX\n");
});

test("ls does not wait long for a queue that does not respond, or fail for one that is denied", async () => {
  const asked = Promise.withResolvers<void>();
  const released = Promise.withResolvers<Response>();
  await using server = serveQueues(["denied", "silent"], (name) => {
    if (name === "denied") return Response.json({ error: "permission_denied", message: "no" }, { status: 403 });
    asked.resolve();
    return released.promise;
  });
  const { clock, ended } = start("queue ls", { url: server.url.origin });
  await asked.promise;
  await clock.advance(5000);
  const { rows, errors } = await ended.finally(() => released.resolve(new Response()));
  expect(rows.slice(1).map((row) => row.join(" "))).toEqual(["denied - - - - - -", "silent - - - - - -"]);
  expect(errors).toContain("2 queues could not be counted");
});

test("jobs has a header and one line for each job on a terminal, and whole errors in a pipe", async () => {
  const queue = client.queue("jobs");
  await queue.create();
  const body = `\u001b[31m\u202e${"語".repeat(100)}`;
  const dead = await queue.send(Buffer.from(body));
  const error = "Error: no\u0007 card\n    at charge (pay.js:1:1)";
  await queue.settle({ reject: (await queue.receive()).map(({ receipt }) => ({ receipt, error })) });
  const delayed = await queue.send({ order: 1 }, { delayMs: 5.5 * 3_600_000 });

  const { rows, lines, errors } = await pico("queue jobs jobs");
  expect(rows[0]).toEqual(["REF", "STATE", "ATTEMPTS", "WHEN", "BODY", "ERROR"]);
  expect(rows).toHaveLength(3);
  expect(rows).toContainEqual([delayed, "delayed", "0", "in 5h", '{"order":1}', "-"]);
  expect(rows).toContainEqual([dead, "dead", "1", "-", expect.stringMatching(/^\\x1b\[31m\\u202e語+…$/), "Error: no\\x07 card"]);
  expect(Math.max(...lines.map((line) => Bun.stringWidth(line)))).toBeLessThanOrEqual(WIDTH);
  expect(errors).toBe(`pico: for a whole body or error, run pico queue job jobs REF --endpoint ${node.pico}, or add --json\n`);

  const narrow = await pico("queue jobs jobs", { width: 80 });
  expect(narrow.rows.map((row) => row.slice(4).join()).sort()).toEqual(["ERROR OR BODY", "Error: no\\x07 card", '{"order":1}']);

  expect(await pico("queue jobs jobs --state dead", { isOutputTerminal: false })).toMatchObject({
    output: `${dead}\tdead\t1\t-\tError: no\\x07 card\\n    at charge (pay.js:1:1)\t${body.replace("\u001b", "\\x1b")}\n`,
    errors: "",
  });
});

test("jobs shows the outcome of a job that is done, from the queue and from the finished jobs", async () => {
  const queue = client.queue("finished");
  await queue.create({ finishedJobs: "/finished-log" });
  const ref = await queue.send("order");
  await queue.work(() => undefined, { untilEmpty: true });
  await eventually("the job's record", async () => (await client.stream("/finished-log").head()).tail === 1);

  const row = [ref, "done, succeeded", "1", expect.any(String)];
  expect((await pico("queue jobs finished --state done")).rows[1]?.slice(0, 4)).toEqual(row);
  expect((await pico("queue jobs finished --state done --since 1h")).rows[1]).toEqual([...row, '"order"', "-"]);
});

test("a table prints the rows that it has while the next is slow to come, under one header", async () => {
  const clock = new ManualClock();
  const self = Object.assign(new FakeProcess({ isOutputTerminal: true }), { clock });
  const table = new TerminalTable(self, [{ title: "A" }, { title: "B" }]);
  await table.add(["long", "1"]);
  await clock.advance(500);
  expect(self.outputText).toBe("A     B\nlong  1\n");
  await table.add(["x", "2"]);
  await table.flush();
  expect(self.outputText).toBe("A     B\nlong  1\nx     2\n");
});
