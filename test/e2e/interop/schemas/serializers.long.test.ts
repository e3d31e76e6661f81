/** See `compare.py`. `PICO_TEST_SCALE` multiplies the number of random schemas. */
import { expect, test } from "bun:test";
import { FakeRegistry } from "../../../services/schemas/fake-registry.ts";
import { program } from "../../cluster/test-node.ts";
import { Harness } from "../../kafka/programs/harness.ts";
import { runScript } from "./python.ts";

const SEEDS = 2 * Number(process.env.PICO_TEST_SCALE ?? 1);

test("over random schemas, DuckDB and PyIceberg see what fastavro and Google's protobuf decode", async () => {
  using registry = new FakeRegistry().listen();
  await using node = await Harness.start(["--schema-registry", registry.url.origin]);
  const cellCount = await runScript("compare.py", node.address, node.url, registry.url.origin, "fake", String(SEEDS), ...program);
  expect(Number(cellCount)).toBeGreaterThan(2000 * SEEDS);
}, 1_200_000);
