import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { MIB } from "../../../src/lib/units.ts";
import { startTableStage } from "./table-stage.ts";

test("a file with typed columns ends at 32 MiB, and the next has the rest", async () => {
  using stage = await startTableStage();
  await stage.setColumns("n:long");
  // These do not compress.
  for (let count = 0; count < 38; count++) await stage.append(randomBytes(MIB));
  await stage.flush();
  expect((await stage.files(2)).map(({ length }) => length)).toEqual([32, 6]);
}, 120_000);
