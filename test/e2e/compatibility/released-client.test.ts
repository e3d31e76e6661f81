/** The TypeScript client and the commands of the floor release work with this checkout's node. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { join } from "node:path";
import { PicoClient, type SettingsChanges } from "../../../src/client/index.ts";
import { ANY_PORTS } from "../../support/child-server.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { runPico, type Server, startServer, THIS_CHECKOUT } from "./checkout.ts";
import { extractRelease, FLOOR_COMMIT, isReleaseThere } from "./release.ts";

setDefaultTimeout(300_000);

const CHANGES: Readonly<Record<string, SettingsChanges>> = {
  table: { files: "iceberg", columns: [{ name: "n", type: "long" }] },
  schema: { files: "iceberg", valueFormat: "registry", columns: [{ name: "n", type: "decimal(9,2)" }] },
  compaction: { compact: true, compactMinLagMs: 3_600_000 },
  type: { contentType: "application/json" },
};

describe.skipIf(!isReleaseThere())("the floor release", () => {
  const cleanup = new AsyncDisposableStack();
  let directory: string;
  let checkout: string;
  let server: Server;
  let current: PicoClient;
  let released: PicoClient;

  beforeAll(async () => {
    directory = cleanup.use(await makeTemporaryFolder()).path;
    checkout = cleanup.use(await extractRelease(FLOOR_COMMIT)).checkout;
    server = cleanup.use(await startServer(THIS_CHECKOUT, ["--data-dir", join(directory, "data"), ...ANY_PORTS]));
    current = new PicoClient({ url: server.pico });
    released = new (await import(join(checkout, "src/client/index.ts"))).PicoClient({ url: server.pico });
  });

  afterAll(() => cleanup.disposeAsync());

  test.each(Object.entries(CHANGES).flatMap(([label, changes]) => [1, 2].map((partitions) => ({ label, changes, partitions }))))(
    "creates, writes, reads and configures after a change of $label, with $partitions partitions",
    async ({ label, changes, partitions }) => {
      const name = `/${label}-${partitions}`;
      const topic = released.topic(name);
      await topic.create({ partitions, files: "parquet" });
      await topic.append({ key: "a", body: "1" });
      const changed = await current.topic(name).updateSettings(changes);

      expect(await topic.create({ partitions })).toMatchObject({ isNew: false });
      expect(await topic.create({ partitions, files: "parquet" })).toMatchObject({ isNew: false });
      await topic.append({ key: "b", body: "2" });
      const batches = await Array.fromAsync(released.group(name.slice(1)).consume([name], { live: "off" }));
      expect(batches.flatMap(({ records }) => records.map((record) => record.text())).sort()).toEqual(["1", "2"]);
      expect(await topic.flushFiles()).toMatchObject({ lagRecords: 0, error: null });
      const handle = partitions === 1 ? released.stream(name) : topic;
      const { files = null, filesIntervalMs = null, filesStatus } = await handle.settings();
      const sentBack = { files, filesIntervalMs, filesStatus };
      expect(await handle.updateSettings(sentBack)).toMatchObject({ files: changed.files });
      expect(await current.topic(name).settings()).toMatchObject({ ...changed, filesStatus: { error: null } });
    },
  );

  test("its commands describe, change, flush and export a table", async () => {
    await current.stream("/clicks").create({ files: "iceberg" });
    await current.stream("/clicks").append("{}");
    const commands = ["topic describe /clicks", "topic set /clicks --files-interval 1m", "topic flush /clicks"];
    for (const words of [...commands, `export /clicks --output ${join(directory, "lake")}`]) {
      const result = await runPico(checkout, words.split(" "), { environment: { PICO_ENDPOINT: server.pico } });
      expect({ words, ...result }).toMatchObject({ exitCode: 0 });
    }
    expect(await current.stream("/clicks").settings()).toMatchObject({ files: "iceberg", filesIntervalMs: 60_000 });
  });

  test("its client and commands work a queue, with a retry, a dead letter and a redrive", async () => {
    const queue = released.queue("jobs");
    await queue.create({ attemptsMax: 2, backoffMs: 0 });
    await queue.send("a");
    for (const attempt of [1, 2]) {
      const messages = await queue.receive({ waitMs: 30_000 });
      expect(messages).toMatchObject([{ attempt }]);
      await queue.settle({ retry: messages.map(({ receipt }) => ({ receipt, error: "failed" })) });
    }
    for (const words of ["queue set jobs --lease 1m", "queue describe jobs"]) {
      const result = await runPico(checkout, words.split(" "), { environment: { PICO_ENDPOINT: server.pico } });
      expect({ words, ...result }).toMatchObject({ exitCode: 0, stdout: expect.stringContaining("lease=1m") });
    }
    expect(await Array.fromAsync(queue.deadLetters())).toMatchObject([{ error: "failed" }]);
    expect(await queue.redrive()).toBe(1);
    expect((await queue.receive({ waitMs: 30_000 })).map((message) => message.json())).toEqual(["a"]);
  });
});
