/** When a backup's copy of the payloads counts as complete. */
import { expect, test } from "bun:test";
import type { LogRow } from "../../../../src/io/sql/sql-store.ts";
import type { Command } from "../../../../src/metadata/commands/command.ts";
import { encodeBatch, encodeCommand } from "../../../../src/metadata/commands/command-format.ts";
import { payloadKey } from "../../../../src/metadata/state/payload-key.ts";
import { PayloadCopy } from "../../../../src/node/ops/backup/payload-copy.ts";
import { FaultyStore } from "../../../support/faulty-store.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { digestOf } from "../../../support/payload-bytes.ts";

const SCOPE_ID = 7;

function makeCopy(onProgress: () => void = () => {}) {
  const [from, to] = [new FaultyStore(new ManualClock()), new FaultyStore(new ManualClock())];
  const log = { commands: [] as Command[], isTruncated: false };
  const readLogAbove = (after: number) => {
    const rows = log.commands.map((command, at) => ({ index: at + 1, payload: encodeBatch([encodeCommand(command)]) }) as LogRow);
    return log.isTruncated ? null : rows.slice(after);
  };
  const copy = new PayloadCopy({ clusterId: "c", metadata: { readLogAbove }, from, to, onProgress });
  return {
    from,
    to,
    log,
    stats: copy.stats,
    pass: (hasPayloads = true, appliedIndex = log.commands.length) =>
      copy.pass({ appliedIndex, hasPayloads, hasScope: (id) => id === SCOPE_ID }),
    async upload(content: string, { scopeId = SCOPE_ID, stored = content } = {}) {
      const key = payloadKey("c", { scopeId, period: 1, random: "0".repeat(32), sha256: digestOf(Buffer.from(content)).sha256 });
      await from.create(key, Buffer.from(stored));
      return key;
    },
  };
}

const closeOf = (scopeId: number): Command => ({ type: "close_payloads", scopeId, belowPeriod: 2 });

test("the second pass completes the copy, with only what is new and belongs to a copied stream", async () => {
  const { pass, upload, stats, log } = makeCopy();
  await upload("one");
  expect(await pass()).toBe(false);
  await upload("three");
  await upload("other", { scopeId: 8 });
  log.commands.push(closeOf(8));
  expect(await pass()).toBe(true);
  expect(stats).toEqual({ payloads: 2, payloadBytes: 8 });
});

test("another pass is needed if a period was closed since the last one, or if the log no longer tells", async () => {
  const { pass, log } = makeCopy();
  await pass();
  log.commands.push(closeOf(SCOPE_ID));
  expect(await pass()).toBe(false);
  log.isTruncated = true;
  expect(await pass()).toBe(false);
  log.isTruncated = false;
  expect(await pass()).toBe(true);
});

test("without payloads one pass is enough, unless the first ones came and went meanwhile", async () => {
  expect(await makeCopy().pass(false)).toBe(true);
  const { pass, log } = makeCopy();
  log.commands.push(closeOf(SCOPE_ID));
  expect(await pass(false, 0)).toBe(false);
});

test("a payload that is swept while it is copied is left out", async () => {
  const { pass, upload, from, to } = makeCopy(() => void from.inner.delete([key]));
  const key = await upload("swept");
  await pass();
  expect(await to.size(key)).toBeNull();
});

test("a payload with other bytes fails the backup", async () => {
  const { pass, upload } = makeCopy();
  const key = await upload("right", { stored: "wrong" });
  await expect(pass()).rejects.toMatchObject({ code: "corrupt", message: expect.stringContaining(key) });
});
