/**
 * The TypeScript side of the tests in `clients/python/tests`. It prints what it has seen as JSON.
 *
 *   bun test/e2e/python/typescript-peer.ts ROLE URL QUEUE
 */
import { PermanentError, PicoClient, StepError } from "../../../src/client/index.ts";
import { QUEUE_SETTINGS } from "../../../src/wire/queue-settings.ts";
import { SETTINGS } from "../../../src/wire/stream-settings.ts";

const [role = "", url = "", name = ""] = process.argv.slice(2);
const queue = new PicoClient({ url }).queue(name);

function mustNotRun(): never {
  throw new PermanentError("a stored step has run again");
}

function findNoRoute(): never {
  throw Object.assign(new RangeError("no route"), { code: "no_route" });
}

const roles: Record<string, () => Promise<unknown>> = {
  async send() {
    const ref = await queue.send({ text: "é\u2028😀" }, { key: "k", headers: [{ name: "from", value: "typescript" }], output: true });
    const reports: unknown[] = [];
    const asText = (json: string): string => json;
    const result = await queue.job(ref).result({ onProgress: (report) => reports.push(report), parse: asText });
    return { reports, result };
  },

  async work() {
    const bodies: string[] = [];
    await queue.work(
      async (message) => {
        bodies.push(message.text());
        await message.report("half");
        return { key: new TextDecoder().decode(message.key ?? undefined), firstRef: message.firstRef };
      },
      { untilEmpty: true },
    );
    return bodies;
  },

  async schedule() {
    await queue.schedule("berlin", Uint8Array.of(0xff), { cron: "0 9 29 2 *", timeZone: "Europe/Berlin" });
    await queue.schedule("interval é/1", { n: 1 }, { everyMs: 86_400_100, key: "k", unique: "u", attemptsMax: 2 });
    await queue.schedule("utc", null, { cron: "0 9 29 2 *" });
    return null;
  },

  async "declared-settings"() {
    return QUEUE_SETTINGS;
  },

  async "declared-stream-settings"() {
    return SETTINGS;
  },

  async "finish-steps"() {
    await queue.work(
      async (message) => ({
        charge: await message.step("charge", mustNotRun),
        nothing: await message.step("nothing", mustNotRun),
        approval: await message.waitFor("approval", 3_600_000),
        ship: await message.step("ship", () => "shipped by TypeScript"),
      }),
      { untilEmpty: true },
    );
    return null;
  },

  async "start-steps"() {
    const stop = new AbortController();
    await queue.work(
      async (message) => {
        await message.step("charge", () => ({ id: 7 }));
        await message.step("nothing", () => undefined);
        stop.abort();
        await message.waitFor("approval", 3_600_000);
      },
      { signal: stop.signal },
    );
    return null;
  },

  async "finish-saga"() {
    await queue.work(
      async (message) => {
        const error = await message.step("ship", mustNotRun).catch((thrown: unknown) => thrown);
        if (!(error instanceof StepError)) throw new PermanentError("the step has not failed");
        const failure = [error.step, error.attempts, error.cause.name, error.message, error.cause.code];
        return { failure, refundAttempt: await message.step("refund", () => message.attempt) };
      },
      { untilEmpty: true },
    );
    return null;
  },

  async "start-saga"() {
    const stop = new AbortController();
    await queue.work(
      async (message) => {
        stop.abort();
        await message.step("ship", () => message.step("label", findNoRoute, { attemptsMax: 1 })).catch(() => {});
        await message.step("refund", findNoRoute, { backoffMs: 3_600_000 });
      },
      { signal: stop.signal, onError: () => {} },
    );
    return null;
  },
};

console.log(JSON.stringify(await roles[role]?.()));
