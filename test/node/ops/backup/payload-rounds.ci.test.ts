/** When a backup's copy of the payloads counts as complete. */
import { expect, setDefaultTimeout, spyOn, test } from "bun:test";
import fs from "node:fs";
import { dirname, join } from "node:path";
import { ReadOnlySqliteSource } from "../../../../src/io/sql/sqlite/read-only-source.ts";
import { payloadKey } from "../../../../src/metadata/state/payload-key.ts";
import { digestOf } from "../../../support/payload-bytes.ts";
import { appendCommands, backUp } from "./races.ts";
import { filesIn, makeFilledSite, onlyFile } from "./site.ts";

setDefaultTimeout(120_000);

const UNKNOWN_SCOPE_ID = 999_999;

async function makeRace() {
  const site = await makeFilledSite();
  const path = onlyFile(site.data, "**/payloads/**");
  return {
    ...site,
    scopeId: Number(path.split("/").at(-3)),
    sweep: () => fs.rmSync(path, { force: true }),
    close: (scopeId: number) => appendCommands(join(site.data, "meta.db"), () => [{ type: "close_payloads", scopeId, belowPeriod: 2 }]),
    upload(scopeId: number, content: string): void {
      const key = payloadKey("picomq", { scopeId, period: 1, random: "0".repeat(32), sha256: digestOf(Buffer.from(content)).sha256 });
      fs.mkdirSync(dirname(join(site.data, "objects", key)), { recursive: true });
      fs.writeFileSync(join(site.data, "objects", key), content);
    },
    async copy(beforeSecondRound: () => void, beforeEachCopy = () => {}) {
      let rounds = 0;
      await backUp(site.data, site.archive, ({ step }) => {
        if (step === "copying") beforeEachCopy();
        if (step === "metadata" && ++rounds === 2) beforeSecondRound();
      });
      return { rounds, payloads: filesIn(site.archive, "**/payloads/**").map((file) => fs.readFileSync(file, "utf8")) };
    },
  };
}

test("the second round adds the new payloads of copied streams, and keeps those of the first", async () => {
  await using race = await makeRace();
  const copied = await race.copy(() => {
    race.sweep();
    race.upload(race.scopeId, "new");
    race.upload(UNKNOWN_SCOPE_ID, "other");
    race.close(UNKNOWN_SCOPE_ID);
  });
  expect(copied).toEqual({ rounds: 2, payloads: ["new", "payload"] });
});

test("another round is needed if a period was closed since the last one", async () => {
  await using race = await makeRace();
  expect(await race.copy(() => race.close(race.scopeId))).toEqual({ rounds: 3, payloads: ["payload"] });
});

test("another round is needed if the log no longer shows whether a period was closed", async () => {
  await using race = await makeRace();
  using readLog = spyOn(ReadOnlySqliteSource.prototype, "readLog");
  const truncate = () => readLog.mockResolvedValueOnce({ rows: [], previousRowId: null, first: 1000, head: 1000 });
  expect(await race.copy(truncate)).toMatchObject({ rounds: 3 });
});

test("a payload that is swept while it is copied is left out", async () => {
  await using race = await makeRace();
  await race.run((node) => node.trim("/p", 1));
  expect(await race.copy(() => {}, race.sweep)).toEqual({ rounds: 2, payloads: [] });
});
