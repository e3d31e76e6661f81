import { expect, test } from "bun:test";
import type { SchemaId } from "../../../src/services/schemas/schema.ts";
import { Schemas } from "../../../src/services/schemas/schemas.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { FakeRegistry, guidOf } from "./fake-registry.ts";

function start() {
  const [clock, registry] = [new ManualClock(), new FakeRegistry()];
  const schemas = new Schemas({
    clock,
    schemaRegistry: registry,
    scopeOf: () => ({ name: "/orders", settings: {} }),
    stopping: new AbortController().signal,
  });
  const lookUp = (ids: readonly SchemaId[]) => schemas.lookUpFor(1)(ids, "body");
  const find = async (...ids: SchemaId[]): Promise<SchemaId[]> => {
    const found = lookUp(ids);
    while (Bun.peek.status(found) === "pending") await clock.advance(500);
    return [...(await found).keys()];
  };
  return { clock, registry, schemas, lookUp, find };
}

function schemaRequests({ requests }: FakeRegistry): string[] {
  return requests.filter((path) => path.startsWith("/schemas/"));
}

test("concurrent and later reads share one lookup, and work while the registry is down", async () => {
  const { registry, lookUp, find } = start();
  registry.add({ type: "int" });
  await Promise.all([lookUp([1]), lookUp([1])]);
  registry.fault = "down";
  expect([await find(1), registry.requests]).toEqual([[1], ["/schemas/ids/1?subject=orders-value", "/contexts"]]);
});

test.each([
  ["down", "connection refused"],
  [404, "check --schema-registry"],
  [200, "check --schema-registry"],
  [401, "check PICO_SCHEMA_REGISTRY_AUTH"],
  [503, "status 503"],
] as const)("the fault %p is not taken for an unknown id", async (fault, message) => {
  const { registry, lookUp } = start();
  registry.fault = fault;
  for (const id of [1, guidOf(1)]) await expect(lookUp([id])).rejects.toThrow(message);
});

test("an id is found if it appears during the retries, or after them", async () => {
  const { clock, registry, find } = start();
  clock.schedule(2000, () => registry.add({ type: "int" }));
  expect(await find(1, 2)).toEqual([1]);
  registry.add({ type: "int" });
  expect(await find(2)).toEqual([2]);
});

test("made-up ids are looked up at a bounded rate, and hide no real one", async () => {
  const { clock, registry, lookUp, find } = start();
  const madeUp = Array.from({ length: 500 }, (_, at) => 1_000_000 + at);
  const reads = Promise.all(madeUp.map((id) => lookUp([id])));
  await clock.advance(10_000);
  // An attempt that finds nothing asks with the subject, without it, and for other contexts.
  const requestsPerAttempt = 3;
  expect(registry.requests.length).toBeLessThanOrEqual(requestsPerAttempt * 600);
  const real = guidOf(registry.add({ type: "int" }));
  expect(await find(...madeUp, real)).toEqual([real]);
  await reads;
  for (let round = 0; round < 5; round++) expect(await find(...madeUp)).toEqual([]);
  expect(registry.requests.length).toBeLessThanOrEqual(requestsPerAttempt * (3 * madeUp.length + 200));
});

test("the cache drops its oldest schemas when it is full", async () => {
  const { registry, find } = start();
  for (let count = 0; count < 3; count++) await find(registry.add(String(count).repeat(3_000_000)));
  await find(1, 3);
  expect(schemaRequests(registry).slice(3)).toEqual(["/schemas/ids/1?subject=orders-value"]);
});

test("the subjects that have one schema share its place in the cache", async () => {
  const { registry, schemas } = start();
  const id = registry.add(" ".repeat(5_000_000));
  for (const part of ["key", "body", "key", "body"] as const) await schemas.lookUpFor(1)([id], part);
  expect(schemaRequests(registry)).toEqual(["/schemas/ids/1?subject=orders-key", "/schemas/ids/1?subject=orders-value"]);
});
