/**
 * Guards the cost of an append without timing anything: counts what a real node allocates for one, from the socket to the synced WAL
 * file. Each append is alone in its WAL segment, so the counts include the segment's. The limits are about a fifth above the counts,
 * which vary by a few percent between runs.
 */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PICO_BINARY_BATCH_TYPE, PICO_JSON_BATCH_TYPE } from "../../src/wire/header-names.ts";
import { encodePicoBinaryAppend } from "../../src/wire/pico-binary-batch.ts";
import { ANY_PORTS, ChildServer } from "../support/child-server.ts";
import { cleanEnvironment } from "../support/clean-environment.ts";

/** All appends together fill less than half of the first WAL files, so that no further file is prepared meanwhile. */
const ROUNDS = 3;
const APPENDS = 20;
const PROMISES_MAX = 21;
const RECORD = "x".repeat(100);
const BATCH = Array.from({ length: 150 }, () => RECORD);
const BINARY_BATCH = encodePicoBinaryAppend(BATCH.map((body) => ({ key: null, headers: [], body: Buffer.from(body) })));
const JSON_BATCH = JSON.stringify({ records: BATCH.map((body) => ({ body })) });

const CASES = [
  { name: "a record over Pico", listener: "pico", type: "text/plain", body: RECORD, objects: 275 },
  { name: "a record over Durable Streams", listener: "ds", type: "text/plain", body: RECORD, objects: 280 },
  { name: "150 records as a binary batch", listener: "pico", type: PICO_BINARY_BATCH_TYPE, body: BINARY_BATCH, objects: 315 },
  { name: "150 records as a JSON batch", listener: "pico", type: PICO_JSON_BATCH_TYPE, body: JSON_BATCH, objects: 315 },
  { name: "150 values as a JSON array", listener: "ds", type: "application/json", body: JSON.stringify(BATCH), objects: 340 },
];

const directory = mkdtempSync(join(tmpdir(), "pico-allocations-"));
let urls = null;
let server = null;
let onReport = null;

beforeAll(async () => {
  const program = ["--preload", join(import.meta.dir, "../support/allocation-counter.ts"), join(import.meta.dir, "../../src/cli/main.ts")];
  const listeners = [...ANY_PORTS, "--kafka-listen", "127.0.0.1:0"];
  server = new ChildServer([process.execPath, ...program, "serve", "--data-dir", directory, ...listeners, "--log-level", "error"], {
    // The optimizing compilers remove some allocations, at a moment that depends on timing.
    environment: { ...cleanEnvironment(), BUN_JSC_useGC: "0", BUN_JSC_useJIT: "0" },
    hasChannel: true,
  });
  server.child.on("message", (counts) => onReport(counts));
  const { picoUrl, durableStreamsUrl } = await server.addresses();
  urls = { pico: picoUrl, ds: durableStreamsUrl };
  for (const [at, { listener, type }] of CASES.entries())
    await send("PUT", `${urls[listener]}/${at}`, listener === "ds" ? type : "text/plain");
}, 120_000);

afterAll(async () => {
  await server.kill();
  rmSync(directory, { recursive: true });
});

for (const [at, { name, listener, type, body, objects }] of CASES.entries()) {
  test(`appending ${name} allocates at most ${objects} objects, ${PROMISES_MAX} of them promises`, async () => {
    const rounds = [];
    for (let round = 0; round < ROUNDS; round++) {
      const before = await countAllocations();
      for (let count = 0; count < APPENDS; count++) await send("POST", `${urls[listener]}/${at}`, type, body);
      const after = await countAllocations();
      // Fewer would mean that objects were collected.
      expect(after.responses - before.responses).toBe(APPENDS);
      rounds.push({ objects: (after.objects - before.objects) / APPENDS, promises: (after.promises - before.promises) / APPENDS });
    }
    // A round can include one-time work, such as compiling functions.
    expect(Math.min(...rounds.map((round) => round.objects))).toBeLessThanOrEqual(objects);
    expect(Math.min(...rounds.map((round) => round.promises))).toBeLessThanOrEqual(PROMISES_MAX);
  }, 120_000);
}

async function send(method, url, type, body) {
  const response = await fetch(url, { method, headers: { "content-type": type }, body });
  expect([response.ok, await response.text()]).toEqual([true, ""]);
}

async function countAllocations() {
  const counts = await new Promise((resolve) => {
    onReport = resolve;
    server.child.send("count");
  });
  return { objects: Object.values(counts).reduce((sum, count) => sum + count, 0), promises: counts.Promise, responses: counts.Response };
}
