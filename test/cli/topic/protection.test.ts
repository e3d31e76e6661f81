import { expect, setDefaultTimeout, test } from "bun:test";
import { useFileCommands } from "../file-commands.ts";

setDefaultTimeout(120_000);
const { client, succeed } = useFileCommands();

test("a protected topic can be created with a tuning of compaction that the protection would refuse", async () => {
  await succeed("create /prices --partitions 2 --protected --compact --tombstone-retention 1h");
  expect(await client().topic("/prices").settings()).toMatchObject({ protected: true, compact: true, tombstoneRetentionMs: 3_600_000 });
  expect((await succeed("head /prices")).output).toContain("protected=true");
});
