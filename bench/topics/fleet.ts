/**
 * Whether a fleet of devices, each a producer with its own id, fits on one node in a control group with a memory limit. Between the
 * devices' reports, the topic splits and merges, the node is killed, and every device repeats its last request. It needs root, and exits
 * with 1 unless every report is stored exactly once.
 *
 *   bun bench/topics/fleet.ts [--devices 100000] [--mib 512] [--only elastic,partitioned,plain] [EXECUTABLE]
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient } from "../../src/client/index.ts";
import { mapConcurrently } from "../../src/lib/async/map-concurrently.ts";
import { MIB } from "../../src/lib/units.ts";
import { describeMachine } from "../lib/machine.ts";
import { NodeMetrics } from "../lib/node-metrics.ts";
import { renderTable } from "../lib/report.ts";
import { Site, type SiteNode } from "../memory-limit/site.ts";
import { activeSegments, create, describe, reshape } from "./requests.ts";

const NAME = "/telemetry";
const CONNECTIONS = 128;
const SEGMENTS = 64;
const EPOCH = String(Date.now());

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    devices: { type: "string", default: "100000" },
    mib: { type: "string", default: "512" },
    only: { type: "string", default: "elastic,partitioned,plain" },
  },
});
const [executable = join(import.meta.dir, "../../dist/pico")] = positionals;
const deviceIds = Array.from({ length: Number(values.devices) }, () => `device-${crypto.randomUUID()}`);

class FleetRun {
  readonly rows: string[][] = [];
  #reportCount = 0;

  constructor(
    private readonly kind: string,
    private readonly site: Site,
    private node: SiteNode,
  ) {}

  async elastic(): Promise<void> {
    await create(this.node.url, NAME, `1..${SEGMENTS}`);
    await this.#step("the first report, to one segment", () => this.#report());
    await this.#crashAndRetry();
    await this.#step(`splits into ${SEGMENTS} segments`, () => this.#splitAll());
    await this.#crashAndRetry();
    await this.#step("the second report", () => this.#report());
    await this.#step("merges into one segment", () => this.#mergeAll());
    await this.#crashAndRetry();
    await this.#step("the third report", () => this.#report());
    await this.#checkRecords();
  }

  async partitioned(): Promise<void> {
    await this.site.run("ample", ["create", NAME, "--partitions", String(SEGMENTS), "--endpoint", this.node.url]);
    await this.#reportAroundCrash();
  }

  async plain(): Promise<void> {
    await create(this.node.url, NAME, null);
    await this.#reportAroundCrash();
  }

  async #reportAroundCrash(): Promise<void> {
    await this.#step("the first report", () => this.#report());
    await this.#crashAndRetry();
    await this.#step("the second report", () => this.#report());
    await this.#checkRecords();
  }

  async #crashAndRetry(): Promise<void> {
    await this.#step("kill -9 and a start", async () => {
      await this.node.crash();
      this.node = await this.site.startNode("limited");
    });
    await this.#step("a retry", () => this.#retry());
  }

  #report(): Promise<void> {
    this.#reportCount += 1;
    return this.#retry();
  }

  /** Sends each device's latest report. Any rejection fails the run. */
  async #retry(): Promise<void> {
    const seq = String(this.#reportCount - 1);
    await mapConcurrently(deviceIds, CONNECTIONS, async (id) => {
      const headers = { "pico-key": id, "pico-producer-id": id, "pico-producer-epoch": EPOCH, "pico-producer-seq": seq };
      const response = await fetch(this.node.url + NAME, { method: "POST", headers, body: Buffer.from(`${id} ${seq}`.padEnd(100)) });
      const text = await response.text();
      if (!response.ok) throw new Error(`report ${seq} of ${id} got ${response.status}: ${text}`);
    });
  }

  async #segmentIds(): Promise<number[]> {
    return activeSegments(await describe(this.node.url, NAME)).map(({ id }) => id);
  }

  async #splitAll(): Promise<void> {
    for (let ids = await this.#segmentIds(); ids.length < SEGMENTS; ids = await this.#segmentIds()) {
      await reshape(this.node.url, NAME, { split: Math.min(...ids) });
    }
  }

  async #mergeAll(): Promise<void> {
    for (let ids = await this.#segmentIds(); ids.length > 1; ids = await this.#segmentIds()) {
      for (let at = 0; at + 1 < ids.length; at += 2) await reshape(this.node.url, NAME, { merge: ids.slice(at, at + 2) });
    }
  }

  /** Throws unless each device's reports are stored once and in order. */
  async #checkRecords(): Promise<void> {
    const client = new PicoClient({ url: this.node.url });
    const source = this.kind === "plain" ? client.stream(NAME) : client.topic(NAME);
    const counts = new Map<string, number>();
    for await (const record of source.records({ live: "off" })) {
      const [id = "", seq] = record.text().split(" ", 2);
      const count = counts.get(id) ?? 0;
      if (Number(seq) !== count) throw new Error(`${id} has report ${seq} after ${count} others`);
      counts.set(id, count + 1);
    }
    const incomplete = deviceIds.filter((id) => counts.get(id) !== this.#reportCount);
    if (incomplete.length > 0) throw new Error(`${incomplete.length} devices lack reports`);
  }

  async #step(what: string, run: () => Promise<void>): Promise<void> {
    const startedMs = performance.now();
    await run();
    const seconds = (performance.now() - startedMs) / 1000;
    const producerCount = (await NodeMetrics.read(this.node.adminUrl)).value("pico_producers");
    const row = [this.kind, what, seconds.toFixed(1), String(producerCount), (this.site.peakBytes / MIB).toFixed(0)];
    console.error(row.join("  "));
    this.rows.push(row);
  }
}

for (const line of describeMachine("fetch")) console.log(line);
const rows = [["kind", "step", "seconds", "producers in memory", "peak MiB so far"]];
for (const kind of values.only.split(",")) {
  if (kind !== "elastic" && kind !== "partitioned" && kind !== "plain") throw new Error(`invalid --only "${kind}"`);
  const site = new Site({ executable, setup: "files", limitBytes: Number(values.mib) * MIB, minio: null, postgres: null });
  try {
    const run = new FleetRun(kind, site, await site.startNode("limited"));
    await run[kind]();
    rows.push(...run.rows);
  } finally {
    await site.close();
  }
  if (site.wasKilled) throw new Error("the kernel has killed the node");
}
console.log(renderTable(rows));
console.log(`Each report of the ${deviceIds.length} devices is stored once, and in order.`);
