/** How a client chooses its node. `cases.json` has the rules that the Python client follows too. */
import { expect, test } from "bun:test";
import type { HttpRequest } from "../../../src/client/http/transport.ts";
import { Transport } from "../../../src/client/http/transport.ts";
import { isStreamError, PicoClient } from "../../../src/client/index.ts";
import { picoError } from "../../../src/client/pico/errors.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import CASES from "./cases.json";
import { FakeCluster, type NodeState } from "./fake-cluster.ts";

interface Change {
  readonly set?: Readonly<Record<string, NodeState>>;
  readonly list?: readonly string[];
  readonly owner?: string;
}

interface Step extends Change {
  readonly waitMs?: number;
  /** From here on, calls are made by another client with the same options, or again by the first. */
  readonly isNewClient?: boolean;
  readonly isFirstClient?: boolean;
  readonly call?: keyof typeof REQUESTS;
  /** A change while the call is open. */
  readonly meanwhile?: Change & { readonly afterMs: number };
  /** The call succeeds at one of these nodes, or fails with the code `error`. */
  readonly servedBy?: readonly string[];
  readonly error?: string;
  readonly msMin?: number;
  readonly msMax?: number;
  readonly probes?: number;
}

interface Case {
  readonly name: string;
  /** Names of nodes, or URLs. @default ["a"] */
  readonly url?: readonly string[];
  /** @default ["a", "b", "c"] */
  readonly listed?: readonly string[];
  readonly owner?: string;
  readonly failoverTimeoutMs?: number;
  readonly steps: readonly Step[];
  /** These must never get the token while they are foreign or old, or over plain HTTP. */
  readonly withoutToken?: readonly string[];
}

const REQUESTS = {
  read: { method: "GET", path: "/s", isRepeatable: true },
  poll: { method: "GET", path: "/s?live=long-poll", isRepeatable: true },
  append: { method: "POST", path: "/s", isRepeatable: false },
  produce: { method: "POST", path: "/s", headers: { "pico-producer-id": "p" }, isRepeatable: true },
  delete: { method: "DELETE", path: "/s", isRepeatable: true },
} as const satisfies Record<string, HttpRequest>;

const SEEDS = [1, 2, 3];
const STEP_MS = 500;

class Stage {
  readonly clock = new ManualClock();
  readonly cluster = new FakeCluster(this.clock);
  readonly newTransport: () => Transport;
  readonly firstTransport: Transport;
  transport: Transport;

  constructor(seed: number, names: readonly string[] = ["a"]) {
    const url = names.map((name) => (name.includes("://") ? name : `http://${name}`));
    const seams = { clock: this.clock, fetch: this.cluster.fetch, random: new SeededRandom(seed) };
    this.newTransport = () => new Transport({ url, token: "secret", retry: { onPause: () => {} }, seams }, picoError);
    this.firstTransport = this.newTransport();
    this.transport = this.firstTransport;
  }

  apply({ set = {}, list = this.cluster.listed, owner }: Change): void {
    this.cluster.set(set);
    this.cluster.listed = list;
    this.cluster.owner = owner ?? this.cluster.owner;
  }

  /** Advances the clock until the call has ended. Returns its result or its error's code. */
  async finish(call: Promise<unknown>): Promise<{ readonly outcome: unknown; readonly durationMs: number }> {
    const startMs = this.clock.monotonicMs();
    const ends: { outcome: unknown; durationMs: number }[] = [];
    void call
      .catch((error: unknown) => (isStreamError(error) ? error.code : error))
      .then((outcome) => ends.push({ outcome, durationMs: this.clock.monotonicMs() - startMs }));
    await this.clock.advance(0);
    while (ends[0] === undefined) await this.clock.advance(STEP_MS);
    return ends[0];
  }

  call(request: HttpRequest) {
    return this.finish(this.transport.request(request).then(({ headers }) => headers.get("served-by")));
  }
}

async function runStep(stage: Stage, step: Step): Promise<void> {
  const { call, meanwhile, servedBy = [step.error], msMin = 0, msMax = Number.POSITIVE_INFINITY, probes } = step;
  stage.apply(step);
  await stage.clock.advance(step.waitMs ?? 0);
  if (step.isNewClient) stage.transport = stage.newTransport();
  if (step.isFirstClient) stage.transport = stage.firstTransport;
  if (call === undefined) return;
  if (meanwhile !== undefined) stage.clock.schedule(meanwhile.afterMs, () => stage.apply(meanwhile));
  stage.cluster.probeCount = 0;
  const { outcome, durationMs } = await stage.call(REQUESTS[call]);
  expect<readonly unknown[]>(servedBy).toContain(outcome);
  expect(durationMs).toBeGreaterThanOrEqual(msMin);
  expect(durationMs).toBeLessThanOrEqual(msMax);
  if (probes !== undefined) expect(stage.cluster.probeCount).toBe(probes);
}

test.each((CASES as readonly Case[]).map((one) => [one.name, one] as const))("%s", async (_name, one) => {
  for (const seed of SEEDS) {
    const stage = new Stage(seed, one.url);
    stage.apply({ ...(one.listed && { list: one.listed }), ...(one.owner && { owner: one.owner }) });
    stage.cluster.failoverTimeoutMs = one.failoverTimeoutMs ?? stage.cluster.failoverTimeoutMs;
    for (const step of one.steps) await runStep(stage, step);
    expect(one.withoutToken?.filter((name) => stage.cluster.exposedTo.has(name)) ?? []).toEqual([]);
  }
});

test("clients spread over the given URLs, and over the surviving nodes", async () => {
  const [atStart, afterKill] = [new Set<unknown>(), new Set<unknown>()];
  for (let seed = 0; seed < 30; seed++) {
    atStart.add((await new Stage(seed, ["a", "b", "c"]).call(REQUESTS.read)).outcome);
    const stage = new Stage(seed);
    stage.apply({ list: ["a", "b", "c", "d"] });
    await stage.call(REQUESTS.read);
    stage.apply({ set: { a: "dead" } });
    afterKill.add((await stage.call(REQUESTS.read)).outcome);
  }
  expect([[...atStart].sort(), [...afterKill].sort()]).toEqual([
    ["a", "b", "c"],
    ["b", "c", "d"],
  ]);
});

test("an event stream notices that its node has frozen", async () => {
  const stage = new Stage(1);
  const events = await stage.transport.open({ method: "GET", path: "/s?live=sse", isRepeatable: true });
  stage.clock.schedule(9000, () => stage.apply({ set: { a: "frozen" } }));
  const { outcome, durationMs } = await stage.finish(events.read());
  expect(outcome).toBe("transport");
  expect(durationMs).toBeWithin(9000, 16_000);
  expect(stage.transport.address).not.toBe("http://a");
});

test("a request that joins others at a frozen node is given up with them, unless it must not arrive late", async () => {
  const stage = new Stage(1);
  await stage.call(REQUESTS.read);
  stage.apply({ set: { a: "frozen" } });
  const first = stage.transport.request(REQUESTS.read);
  await stage.clock.advance(5000);
  const deleting = stage.transport.request(REQUESTS.delete);
  expect((await stage.call(REQUESTS.produce)).durationMs).toBeLessThan(2000);
  expect((await stage.finish(Promise.all([first, deleting]))).durationMs).toBeGreaterThan(4000);
});

test("a caller that aborts each call after a second gets past a frozen node", async () => {
  const stage = new Stage(1);
  await stage.call(REQUESTS.read);
  stage.apply({ set: { a: "frozen" } });
  const outcomes: unknown[] = [];
  for (let count = 0; count < 8; count++) {
    const caller = new AbortController();
    stage.clock.schedule(1000, () => caller.abort("too slow"));
    outcomes.push((await stage.call({ ...REQUESTS.read, signal: caller.signal })).outcome);
  }
  expect(outcomes[0]).toBe("too slow");
  expect(["b", "c"]).toContain(outcomes.at(-1) as string);
});

test("a remembered owner gets the token only while the cluster is known to have it", async () => {
  const stage = new Stage(1);
  const atOwner = { ...REQUESTS.append, address: "http://b" };
  await stage.call(REQUESTS.read);
  expect((await stage.call(atOwner)).outcome).toBe("b");
  await stage.clock.advance(60_000);
  stage.apply({ set: { b: "stranger" }, list: ["a", "c"] });
  for (let count = 0; count < 2; count++) expect((await stage.call(atOwner)).outcome).toBe("a");
  expect([...stage.cluster.exposedTo]).toEqual([]);
});

test.each([
  ["EHOSTUNREACH under Node", { cause: { code: "EHOSTUNREACH", syscall: "connect" } }, "b"],
  ["ENETUNREACH under Bun", { code: "ENETUNREACH", syscall: "connect" }, "b"],
  ["the system's timeout of a connect", { cause: { code: "ETIMEDOUT", syscall: "connect" } }, "b"],
  ["Node's timeout of a connect", { cause: { code: "UND_ERR_CONNECT_TIMEOUT" } }, "b"],
  ["a failure at each address of a name", { cause: { code: "ETIMEDOUT", errors: [{ code: "ETIMEDOUT", syscall: "connect" }] } }, "b"],
  ["EHOSTUNREACH on an open connection", { cause: { code: "EHOSTUNREACH", syscall: "read" } }, "unknown_outcome"],
])("a plain append after %s", async (_name, failure, expected) => {
  const stage = new Stage(1);
  await stage.call(REQUESTS.read);
  stage.cluster.refusal = Object.assign(new TypeError("fetch failed"), failure);
  stage.apply({ set: { a: "dead", c: "dead" } });
  expect((await stage.call(REQUESTS.append)).outcome).toBe(expected);
});

test.each([
  { url: ["a", "b"], listed: ["a", "b"], expected: "http://b" },
  { url: ["a"], listed: ["a", "b"], expected: "http://b" },
  { url: ["a"], listed: ["b", "c"], expected: "http://a" },
])("links name the node that works, unless the cluster has never named the given URL: %j", async ({ url, listed, expected }) => {
  const stage = new Stage(1, url);
  stage.apply({ list: listed });
  await stage.call(REQUESTS.read);
  stage.apply({ set: { a: "dead", c: "dead" }, list: ["b"] });
  await stage.call(REQUESTS.read);
  expect([stage.transport.address, stage.transport.linkBase]).toEqual(["http://b", expected]);
});

test("the URLs may be separated by commas, and must have the same scheme and path", () => {
  expect(new Transport({ url: "http://a/x,y/, http://b/x,y" }, picoError).base).toBe("http://a/x,y");
  expect(() => new PicoClient({ url: ["https://a", "http://b"] })).toThrow("differ in their scheme or path");
  expect(() => new PicoClient({ url: "http://a/one,http://b/two" })).toThrow("differ in their scheme or path");
  expect(() => new PicoClient({ url: [] })).toThrow("the server URL is undefined");
  expect(() => new PicoClient({ url: ["http://a", "b:4437"] })).toThrow('invalid server URL "b:4437"');
  expect(() => new PicoClient({ url: "http://a,b" })).toThrow('invalid server URL "http://a,b"');
});
