/** `pico queue pause-key`, `resume-key` and `keys`, and what `describe` says about keys. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { unchecked } from "../../../src/client/index.ts";
import { useSharedNode } from "../../client/queue/typed/shared-node.ts";
import { FakeProcess } from "../fake-process.ts";

setDefaultTimeout(120_000);

const HOUR_MS = 3_600_000;
const { url, newQueue } = useSharedNode();

async function pico(words: readonly string[], { isOutputTerminal = false, endpoint = url() } = {}) {
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: endpoint }, isOutputTerminal });
  const exitCode = await runProgram(["queue", ...words], self);
  return { exitCode, output: self.outputText, errors: self.errorText };
}

async function queueWithJobs(settings: object, keys: readonly string[]) {
  const queue = await newQueue({ body: unchecked() }, { leaseMs: HOUR_MS, ...settings });
  for (const key of keys) await queue.send(1, { key });
  return queue;
}

test("a key is paused, listed and resumed", async () => {
  const queue = await queueWithJobs({ fair: true }, ["acme", "acme", "tab\there"]);
  const pause = async (key: string) =>
    /^paused-until=(\S+Z)\n$/.exec((await pico(["pause-key", queue.name, key, "--for", "1h"])).errors)?.[1];
  const acmeUntil = await pause("acme");
  const idleUntil = await pause("idle");

  const lines = [`acme\t2\t0\t${acmeUntil}`, "tab\\there\t1\t0\t-", `idle\t-\t-\t${idleUntil}`];
  expect(await pico(["keys", queue.name])).toEqual({ exitCode: 0, output: `${lines.join("\n")}\n`, errors: "" });
  expect((await pico(["keys", queue.name], { isOutputTerminal: true })).output).toMatch(
    /^KEY +WAITING +RUNNING +PAUSED UNTIL\nacme +2 +0 +20/,
  );
  expect(JSON.parse((await pico(["keys", queue.name, "--json", "--limit", "1"])).output)).toEqual(await queue.keys({ limit: 1 }));
  expect((await pico(["keys", queue.name, "--limit", "1"])).errors).toContain("more keys may have a backlog");

  expect(await pico(["resume-key", queue.name, "acme"])).toEqual({ exitCode: 0, output: "", errors: "paused=false\n" });
  expect((await queue.keys()).paused).toMatchObject([{ key: "idle" }]);
});

test("describe names the paused keys on stderr, and keeps its output", async () => {
  const queue = await queueWithJobs({ fair: true }, []);
  const before = await pico(["describe", queue.name]);
  const untilMs = await queue.pauseKey("acme", HOUR_MS);
  const errors = `pico: 1 paused key: "acme" until ${new Date(untilMs).toISOString()}\n`;
  expect(await pico(["describe", queue.name])).toEqual({ ...before, errors });

  for (const key of ["b", "c", "d"]) await queue.pauseKey(key, HOUR_MS);
  expect((await pico(["describe", queue.name])).errors).toMatch(
    /^pico: 4 paused keys: (\S+ until \S+ ){3}and others; see pico queue keys\n$/,
  );
});

test.each([
  [{ ordered: true }, "an earlier message of the same key"],
  [{ keyRateMax: 1, keyRatePeriodMs: HOUR_MS }, "the rate of their key"],
  [{ ordered: true, keyRateMax: 1, keyRatePeriodMs: HOUR_MS }, "an earlier message of the same key, or by the rate of their key"],
])("with %j, describe says why jobs are blocked", async (settings, reason) => {
  const queue = await queueWithJobs(settings, ["acme", "acme"]);
  await queue.receive();
  expect((await pico(["describe", queue.name])).errors).toBe(`pico: blocked by ${reason}: 1 of the 1 ready\n`);
});

test("describe says that jobs are blocked by a pause", async () => {
  const queue = await queueWithJobs({ fair: true }, ["acme"]);
  await queue.pauseKey("acme", HOUR_MS);
  expect((await pico(["describe", queue.name])).errors).toStartWith("pico: blocked by a pause of their key: 1 of the 1 ready\n");
});

test("keys says what its list lacks", async () => {
  const keys = { backlogs: [], paused: [{ key: "acme", untilMs: 1000 }], pausedCount: 250, isComplete: false };
  using server = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => Response.json(keys) });
  const { errors } = await pico(["keys", "emails"], { endpoint: server.url.origin });
  expect(errors).toContain("has not counted all its jobs");
  expect(errors).toContain("only 1 of 250 paused keys are listed");
});

test.each([
  [["pause-key", "emails", "acme"], "--for is required"],
  [["pause-key", "emails", "acme", "--for", "0"], "is out of range"],
  [["pause-key", "emails", "acme", "--for", "30"], "is not a duration"],
  [["keys", "emails", "--limit", "101"], "is not an integer from 1 to 100"],
  [["resume-key", "emails", "acme"], "create it with pico queue create emails"],
])("%j fails with its reason", async (words, message) => {
  const { exitCode, errors } = await pico(words);
  expect(exitCode).not.toBe(0);
  expect(errors).toContain(message);
});
