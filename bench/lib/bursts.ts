/**
 * Bursts of costly requests. As a program, it prepares the named burst, prints a line, sends the burst once standard input
 * ends, and prints how many responses had each status.
 */
import { createStream } from "./stream-client.ts";

export interface BurstTargets {
  readonly pico: string;
  readonly durableStreams: string;
  readonly admin: string;
}

interface Burst {
  /** Requests sent concurrently. */
  readonly count: number;
  /** Sets the server up and returns the function that sends one request. */
  prepare(targets: BurstTargets): Promise<(index: number) => Promise<Response>>;
}

const JSON_TYPE = "application/json";
const BATCH_TYPE = "application/vnd.picomq.batch+json";

export const BURSTS: Readonly<Record<string, Burst>> = {
  list: gets(({ pico }) => `${pico}/?limit=10000`),
  metrics: gets(({ admin }) => `${admin}/metrics`),
  activity: gets(({ admin }) => `${admin}/admin/activity`),
  cluster: gets(({ admin }) => `${admin}/admin/cluster`),
  /** Pages of up to 65,536 one-byte records, each at its own position so that none is shared. */
  page: {
    count: 50,
    async prepare({ pico, durableStreams }) {
      await createStream({ url: durableStreams, protocol: "durableStreams" }, "/page", JSON_TYPE);
      for (let batch = 0; batch < 7; batch++) await post(`${durableStreams}/page`, JSON_TYPE, digits(10_000));
      return (index) => fetch(`${pico}/page?format=json&seq=${index}`);
    },
  },
  /** Pico JSON batches of 10,000 records of 100 B. */
  batch: {
    count: 50,
    async prepare({ pico }) {
      await createStream({ url: pico, protocol: "pico" }, "/batch", "text/plain");
      const body = new Blob([JSON.stringify({ records: Array(10_000).fill({ key: "k", body: "x".repeat(100) }) })]);
      return () => post(`${pico}/batch`, BATCH_TYPE, body);
    },
  },
  /** The largest default batch of the official producers: 1,048,576 one-digit values. */
  array: {
    count: 30,
    async prepare({ durableStreams }) {
      await createStream({ url: durableStreams, protocol: "durableStreams" }, "/array", JSON_TYPE);
      const body = digits(2 ** 20);
      return () => post(`${durableStreams}/array`, JSON_TYPE, body);
    },
  },
};

function gets(urlOf: (targets: BurstTargets) => string): Burst {
  return { count: 200, prepare: async (targets) => () => fetch(urlOf(targets)) };
}

function digits(count: number): Blob {
  return new Blob([`[${"1,".repeat(count - 1)}1]`]);
}

function post(url: string, type: string, body: Blob): Promise<Response> {
  return fetch(url, { method: "POST", headers: { "content-type": type }, body });
}

if (import.meta.main) {
  const [name = "", targets = ""] = Bun.argv.slice(2);
  const burst = BURSTS[name];
  if (burst === undefined) throw new Error(`unknown burst "${name}": expected one of ${Object.keys(BURSTS).join(", ")}`);
  const send = await burst.prepare(JSON.parse(targets) as BurstTargets);
  console.log("ready");
  await Bun.stdin.text();
  const statusOf = async (index: number) => {
    const response = await send(index);
    await response.arrayBuffer();
    return response.status;
  };
  const statuses = await Promise.all(Array.from({ length: burst.count }, (_, index) => statusOf(index)));
  console.log([...Map.groupBy(statuses, (status) => status)].map(([status, all]) => `${all.length} x ${status}`).join(", "));
}
