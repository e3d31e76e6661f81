/** What differs in a web page. The client decides that as it loads, so these tests load a second copy while `document` exists. */
import { beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import type { Transport } from "../../../src/client/http/transport.ts";
import type { Fetch } from "../../../src/client/index.ts";
import { picoError } from "../../../src/client/pico/errors.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { FakeCluster } from "./fake-cluster.ts";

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

function openPage() {
  const clock = new ManualClock();
  const cluster = new FakeCluster(clock);
  const sent: string[] = [];
  const fetch: Fetch = (url, init) => {
    if (!url.endsWith("/_sys/ready")) sent.push([new URL(url).host, ...init.headers.keys()].join(" "));
    return cluster.fetch(url, init);
  };
  const transport = new PageTransport({ url: "http://a", seams: { clock, fetch, random: new SeededRandom(1) } }, picoError);
  return { clock, cluster, sent, transport };
}

test("a page sends no header to its own URL, which would need a preflight, but names its cluster at a learned node", async () => {
  const { clock, cluster, sent, transport } = openPage();
  await transport.request(READ);
  cluster.set({ a: "dead", c: "dead" });
  const reading = transport.request(READ);
  await clock.advance(0);
  await clock.advance(500);
  await reading;
  expect(sent).toEqual(["a", "a", "b pico-cluster"]);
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
  expect(sent.at(-1)).toMatch(/^[bc] /);
  await clock.advance(20_000);
  expect((await polling).status).toBe(200);
});
