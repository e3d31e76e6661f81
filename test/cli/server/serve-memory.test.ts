import { expect, test } from "bun:test";
import { produceBytesMaxOf } from "../../../src/api/kafka/limits.ts";
import { type Environment, FlagValues } from "../../../src/cli/framework/flag-values.ts";
import { readServeSettings } from "../../../src/cli/server/serve-settings.ts";
import { AMPLE_BUDGETS, budgetsFor, memoryForRow } from "../../../src/domain/memory/memory-budgets.ts";
import { MIB } from "../../../src/lib/units.ts";
import { budgetsOf } from "../../../src/node/config/settings.ts";
import { coreSettings } from "../../../src/node/core-settings.ts";
import { checkMemory } from "../../../src/node/ops/doctor/system.ts";

const IN_POSTGRES = { PICO_META_URL: "postgres://me@db/pico", PICO_WAL: "meta" };

function read(limitMib: number, environment: Environment = {}) {
  const readMemoryLimit = () => ({ bytes: limitMib * MIB, source: "cgroup" }) as const;
  return readServeSettings(new FlagValues(new Map(), environment), "/home/me", { readMemoryLimit });
}

function mebibytesOf(limitMib: number, environment: Environment = {}) {
  const settings = read(limitMib, environment);
  const { logCacheBytes, blockCacheBytes, uploadBytes, backlogBytesMax } = coreSettings(settings);
  const produceBytes = produceBytesMaxOf({ ...settings, budgets: budgetsOf(settings) });
  const all = { logCacheBytes, blockCacheBytes, uploadBytes, backlogBytesMax, request: settings.requestBytesMax, produceBytes };
  return Object.values(all).map((bytes) => bytes / MIB);
}

test("from a machine of 2 GiB up, the limit changes only the room for producers, wakes and large rows", () => {
  for (const limitMib of [1900, 2048, 65_536]) {
    expect(mebibytesOf(limitMib)).toEqual([64, 100, 48, 256, 32, 100]);
    expect(mebibytesOf(limitMib, IN_POSTGRES)).toEqual([64, 100, 48, 256, 32, 100]);
    const growing = { producersBytesMax: (limitMib * MIB) / 4, wakesBytes: ((limitMib - 192) * MIB) / 4, rowBytesMax: expect.any(Number) };
    expect(coreSettings(read(limitMib)).budgets).toEqual({ ...AMPLE_BUDGETS, scarceBytes: null, ...growing });
    expect(memoryForRow(coreSettings(read(limitMib)).budgets.rowBytesMax) / MIB).toBeCloseTo(limitMib);
  }
});

test("a smaller limit lowers the defaults, and reaches the node's core", () => {
  expect(mebibytesOf(512)).toEqual([16, 24, 16, 48, 32, 48]);
  expect(mebibytesOf(512, IN_POSTGRES)).toEqual([16, 24, 16, 48, 8, 48]);
  expect([256, 512, 2048].map((limitMib) => coreSettings(read(limitMib)).segmentBytes / MIB)).toEqual([1, 8, 8]);
  expect(coreSettings(read(512)).budgets).toEqual(budgetsFor(512 * MIB));
});

test("no budget shrinks as memory grows, and each limit leaves room for an upload and the largest request", () => {
  let previous = budgetsFor(64 * MIB);
  for (let limitMib = 64; limitMib <= 2048; limitMib += 16) {
    const budgets = budgetsFor(limitMib * MIB);
    const { scarceBytes: _, ...sizes } = budgets;
    for (const [name, size] of Object.entries(sizes)) expect(size).toBeGreaterThanOrEqual(Math.max(1, previous[name]));
    expect(budgets.uploadBytes * 2).toBeLessThanOrEqual(budgets.backlogBytes);
    expect(budgets.requestBytes).toBeLessThan(Math.min(budgets.requestBodiesBytes, budgets.kafkaProduceBytes));
    previous = budgets;
  }
});

test("flags win over the limit, and --memory-limit wins over the container's", () => {
  const flags = {
    PICO_WAL_CACHE_SIZE: "70MiB",
    PICO_BLOCK_CACHE_SIZE: "0",
    PICO_WAL_UPLOAD_THRESHOLD: String(60 * MIB),
    PICO_WAL: `1@file:///wal?maxUnflushedBytes=${300 * MIB}`,
    PICO_MAX_REQUEST_SIZE: "64m",
  };
  expect(mebibytesOf(256, flags)).toEqual([70, 0, 60, 300, 64, 64]);
  expect(mebibytesOf(256, { PICO_MEMORY_LIMIT: "2GiB" })).toEqual(mebibytesOf(2048));
  expect(mebibytesOf(8192, { PICO_MEMORY_LIMIT: "512m" })).toEqual(mebibytesOf(512));
});

test("a --memory-limit without a unit, or that is no size, is rejected with an example", () => {
  for (const text of ["512", "lots"]) {
    expect(() => read(512, { PICO_MEMORY_LIMIT: text })).toThrow(new RegExp(`PICO_MEMORY_LIMIT "${text}" .*write it as 512MiB`));
  }
});

test("the doctor shows the limit, and warns if it is too low or if flags claim too much of it", () => {
  const limit = "512.0 MiB (the limit of this container or service)";
  expect(checkMemory(read(512))).toMatchObject({ level: "ok", detail: expect.stringContaining(limit) });
  expect(checkMemory(read(256)).level).toBe("ok");
  expect(checkMemory(read(200))).toMatchObject({ level: "warn", detail: expect.stringContaining("a node needs 256.0 MiB") });
  const stale = checkMemory(read(256, { PICO_MEMORY_LIMIT: "2GiB" }));
  expect(stale).toMatchObject({ level: "warn", detail: expect.stringContaining("is only 256.0 MiB") });
  expect(checkMemory(read(1900, { PICO_MEMORY_LIMIT: "2GiB" })).level).toBe("ok");
  const largeCache = { PICO_BLOCK_CACHE_SIZE: String(400 * MIB) };
  expect(checkMemory(read(512, largeCache))).toMatchObject({ level: "warn", detail: expect.stringContaining("--block-cache-size") });
  expect(checkMemory(read(2048, largeCache)).level).toBe("ok");
  const largeRequests = { ...IN_POSTGRES, PICO_MAX_REQUEST_SIZE: String(32 * MIB) };
  expect(checkMemory(read(512, largeRequests))).toMatchObject({ level: "warn", detail: expect.stringContaining("--max-request-size") });
});
