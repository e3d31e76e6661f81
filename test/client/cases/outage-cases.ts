/** What the errors of failed and aborted calls say, and what an abort leaves behind. */
import { type AbortFacts, type Fetch, PicoClient, type PicoQueue } from "../../../src/client/index.ts";
import { equal } from "../../e2e/pico/expect.ts";
import { PASS } from "../case-stage.ts";
import { all, type ClientCase, expectError } from "../client-suite.ts";

const RETRY = { attemptsMax: 3, pauseMsMin: 1 };
const NO_REASON = "a browser does not say why a request failed";

async function expectAbort(call: Promise<unknown>): Promise<Error & AbortFacts> {
  const error = await call.then(
    () => new Error("the call succeeded"),
    (reason: Error) => reason,
  );
  equal(error.name, "AbortError", error.message);
  return error as Error & AbortFacts;
}

function expectOutcome(error: Error & { address: string | null; isOutcomeUnknown: boolean }, url: string, mayBeStored: boolean): void {
  equal([error.address, error.isOutcomeUnknown], [url, mayBeStored], error.message);
  expectText(error, url);
  expectText(error, mayBeStored ? "may have been stored" : "nothing was stored");
}

function expectText({ message }: Error, text: string): void {
  equal(message.includes(text), true, `"${text}" in "${message}"`);
}

async function valuesOf(queue: PicoQueue): Promise<unknown[]> {
  return (await all(queue.jobs())).map(({ message }) => message?.json());
}

export const outageCases: readonly ClientCase[] = [
  {
    name: "calls to a node that is down name its address and the refusal, and say that nothing was stored",
    notInBrowser: NO_REASON,
    async run({ ownServer }) {
      const server = await ownServer();
      const url = server.picoUrl;
      await server.kill();
      const client = new PicoClient({ url, token: "a-secret", retry: RETRY });
      const calls = [
        () => client.queue("q").send(1),
        () => client.queue("q").create(),
        () => client.queue("q").updateSettings({ paused: true }),
        () => client.stream("/s").append("a"),
        () => client.stream("/s").delete(),
        () => client.stream("/s").producer({ id: "p" }).append("a"),
        () => client.topic("/t").producer({ id: "p" }).append("a"),
      ];
      for (const call of calls) {
        const error = await expectError(call(), "transport");
        expectOutcome(error, url, false);
        expectText(error, "connection refused");
        equal(error.message.includes("a-secret"), false, "the token is shown");
      }
    },
  },
  {
    name: "a send that is aborted while the node is down is never stored, and the others of its batch are",
    notInBrowser: NO_REASON,
    async run({ ownServer }) {
      const server = await ownServer();
      const controller = new AbortController();
      let failures = 0;
      // The first failure may be that of a connection that was kept alive, so the sender uses none.
      const fetchOnce: Fetch = (url, init) => fetch(url, { ...init, headers: [...init.headers, ["connection", "close"]] });
      const retry = { onPause: () => (++failures === 2 ? controller.abort() : undefined) };
      const queue = new PicoClient({ url: server.picoUrl, retry, seams: { fetch: fetchOnce } }).queue("q");
      await queue.create();
      await queue.send("first");
      await server.kill();
      const before = queue.send("before");
      const aborted = queue.send("aborted", { signal: controller.signal });
      const after = queue.send("after");
      const error = await expectAbort(aborted);
      expectOutcome(error, server.picoUrl, false);
      expectText(error, "connection refused");
      await server.revive();
      equal((await queue.job(await after).describe()).message?.json(), "after", "the job of the last reference");
      await before;
      equal(await valuesOf(queue), ["first", "before", "after"], "jobs");
    },
  },
  {
    name: "a send that is aborted after a lost response may be stored, and its batch is stored once",
    async run({ pico, proxy, name }) {
      const controller = new AbortController();
      let appends = 0;
      const { url } = await proxy("pico", ({ method }) => {
        if (method !== "POST" || ++appends > 1) return PASS;
        controller.abort();
        return { kind: "lose-answer" };
      });
      const queueName = name.replaceAll("/", "-");
      await pico.queue(queueName).create();
      const queue = new PicoClient({ url }).queue(queueName);
      const aborted = queue.send("aborted", { signal: controller.signal });
      const other = queue.send("other");
      expectOutcome(await expectAbort(aborted), url, true);
      await other;
      equal(await valuesOf(queue), ["aborted", "other"], "jobs");
    },
  },
  {
    name: "a batch whose sends are all aborted does not hold up the next",
    async run({ pico, proxy, name }) {
      const controller = new AbortController();
      const { url } = await proxy("pico", ({ method }) => {
        if (method !== "POST" || controller.signal.aborted) return PASS;
        controller.abort();
        return { kind: "hang" };
      });
      const queueName = name.replaceAll("/", "-");
      await pico.queue(queueName).create();
      const queue = new PicoClient({ url, timeoutMs: 3_600_000 }).queue(queueName);
      await Promise.all(Array.from({ length: 20 }, () => expectAbort(queue.send("aborted", { signal: controller.signal }))));
      await queue.send("next");
      equal(await valuesOf(queue), ["next"], "jobs");
    },
  },
  {
    name: "a write may have been stored after a timeout, a reset or a gateway's error",
    async run({ proxy, name }) {
      for (const fault of [{ kind: "hang" }, { kind: "drop" }, { kind: "answer", status: 502 }] as const) {
        const { url } = await proxy("pico", () => fault);
        const stream = new PicoClient({ url, retry: RETRY, ...(fault.kind === "hang" && { timeoutMs: 20 }) }).stream(name);
        expectOutcome(await expectError(stream.create(), fault.kind === "answer" ? "unavailable" : "transport"), url, true);
      }
    },
  },
  {
    name: "an attempt that got through counts, although the later ones are refused",
    notInBrowser: NO_REASON,
    async run({ proxy, name }) {
      for (const isAborted of [false, true]) {
        const controller = new AbortController();
        const lossy = await proxy("pico", () => ({ kind: "lose-answer" }));
        const { url } = lossy;
        const onPause = ({ failures }: { failures: number }) => {
          void lossy.close();
          if (isAborted && failures === 2) controller.abort();
        };
        const stream = new PicoClient({ url, retry: { ...RETRY, onPause } }).stream(name);
        const call = stream.create({ signal: controller.signal });
        const error = await (isAborted ? expectAbort(call) : expectError(call, "transport"));
        expectOutcome(error, url, true);
        expectText(error, "connection refused");
      }
    },
  },
  {
    name: "an abort keeps the program's own reason, and leaves a producer working",
    async run({ pico, name }) {
      await pico.stream(name).create();
      for (const producer of [pico.stream(name).producer({ id: "p" }), pico.topic(name).producer({ id: "p" })]) {
        const controller = new AbortController();
        const reason = new RangeError("shutdown");
        const appended = producer.append("a", { signal: controller.signal }).catch((error: unknown) => error);
        controller.abort(reason);
        equal((await appended) === reason, true, "the same object");
        equal([reason.message, Reflect.get(reason, "isOutcomeUnknown")], ["shutdown", true], "the reason");
        await producer.append("b");
      }
      equal(
        (await all(pico.stream(name).records({ live: "off" }))).map((record) => record.text()),
        ["a", "b", "a", "b"],
        "records",
      );
    },
  },
];
