/** What differs in a web page. The client decides that as it loads, so these tests load a second copy while `document` exists. */
import { beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import type { Transport } from "../../../src/client/http/transport.ts";
import type { Fetch } from "../../../src/client/index.ts";
import { picoError } from "../../../src/client/pico/errors.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { FakeCluster, type NodeState } from "./fake-cluster.ts";

const READ = { method: "GET", path: "/s", isRepeatable: true } as const;
const POLL = { ...READ, path: "/s?live=long-poll" } as const;

let PageTransport: typeof Transport;

beforeAll(async () => {
  await using folder = await makeTemporaryFolder();
  await Bun.build({ entrypoints: [join(import.meta.dir, "../../../src/client/http/transport.ts")], outdir: folder.path });
  Reflect.set(globalThis, "document", {});
  try {
    PageTransport = (await import(join(folder.path, "transport.js"))).Transport;
  } finally {
    Reflect.deleteProperty(globalThis, "document");
  }
});

function openPage(url = ["http://a"]) {
  const clock = new ManualClock();
  const cluster = new FakeCluster(clock);
  const sent: string[] = [];
  const probed = new Set<string>();
  const fetch: Fetch = (target, init) => {
    const { host } = new URL(target);
    if (target.endsWith("/_sys/ready")) probed.add(host);
    else sent.push([host, ...init.headers.keys()].join(" "));
    return cluster.fetch(target, init);
  };
  const transport = new PageTransport({ url, seams: { clock, fetch, random: new SeededRandom(1) } }, picoError);
  return { clock, cluster, sent, probed, transport };
}

test("a page adds no header that would cost a preflight, so it names its cluster only in writes", async () => {
  const { clock, cluster, sent, transport } = openPage();
  await transport.request(READ);
  cluster.set({ a: "dead", c: "dead" });
  const reading = transport.request(READ);
  await clock.advance(0);
  await clock.advance(500);
  await reading;
  await transport.request({ ...READ, method: "DELETE" });
  expect(sent).toEqual(["a", "a", "b", "b pico-cluster"]);
});

test("a page takes no response from another cluster at a learned address", async () => {
  const { clock, cluster, transport } = openPage();
  const readAfter = async (states: Record<string, NodeState>): Promise<string | null> => {
    cluster.set(states);
    const reading = transport.request(READ);
    for (let count = 0; count < 4; count++) await clock.advance(500);
    return (await reading).headers.get("served-by");
  };
  expect(await readAfter({})).toBe("a");
  expect(await readAfter({ a: "dead", c: "dead" })).toBe("b");
  expect(await readAfter({ b: "foreign", c: "up" })).toBe("c");
});

test("a page learns the nodes before its first poll, and probes only its own while that responds", async () => {
  const { clock, sent, probed, transport } = openPage();
  const polling = transport.request(POLL);
  await clock.advance(0);
  await clock.advance(20_000);
  await polling;
  expect([sent, [...probed]]).toEqual([["a", "a"], ["a"]]);
});

test("a page with several URLs and no list leaves a frozen node", async () => {
  const { clock, cluster, sent, transport } = openPage(["http://a", "http://b"]);
  cluster.listed = [];
  const reading = transport.request(READ);
  await clock.advance(0);
  const first = (await reading).headers.get("served-by") ?? "";
  cluster.set({ [first]: "frozen" });
  const polling = transport.request(POLL);
  await clock.advance(0);
  await clock.advance(12_000);
  expect(sent.at(-1)).not.toBe(first);
  await clock.advance(20_000);
  expect((await polling).status).toBe(200);
});

test("a page repeats a silent poll only once the cluster has dropped a node", async () => {
  const { clock, cluster, sent, transport } = openPage();
  await transport.request(READ);
  cluster.set({ a: "frozen" });
  const polling = transport.request(POLL);
  await clock.advance(0);
  await clock.advance(10_000);
  expect(sent).toEqual(["a", "a"]);

  cluster.listed = ["b", "c"];
  await clock.advance(15_000);
  expect(sent.at(-1)).toMatch(/^[bc]$/);
  await clock.advance(20_000);
  expect((await polling).status).toBe(200);
});
