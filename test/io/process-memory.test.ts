import { expect, test } from "bun:test";

/** It runs in a process of its own, because it would slow down the other tests. */
const PROGRAM = `
  import { heapStats } from "bun:jsc";
  import { systemCode, systemMemory } from ${JSON.stringify(import.meta.resolve("../../src/io/process-memory.ts"))};

  const countCode = () => heapStats().objectTypeCounts.FunctionCodeBlock ?? 0;
  const resumed = Promise.withResolvers();
  const functions = Array.from({ length: 1000 }, (_, at) => eval("async (later) => " + at + " + (await later)"));
  const results = Promise.all(functions.map((run) => run(resumed.promise)));
  const before = countCode();
  systemCode.setPolicy("sparing");
  systemCode.discard();
  await Bun.sleep(1);
  systemMemory.release();
  const freed = before - countCode();
  systemCode.setPolicy("normal");
  resumed.resolve(1);
  console.log(JSON.stringify({ freed, results: await results }));
`;

test("the runtime discards the code of suspended functions, which then go on", async () => {
  const { freed, results } = await Bun.$`${process.execPath} --eval ${PROGRAM}`.json();
  expect(freed).toBeGreaterThan(1000);
  expect(results).toEqual(Array.from({ length: 1000 }, (_, at) => at + 1));
}, 60_000);
