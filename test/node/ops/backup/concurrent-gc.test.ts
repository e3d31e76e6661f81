/** `pico backup` while the node deletes objects or uploads its WAL. */
import { expect, spyOn, test } from "bun:test";
import fs from "node:fs";
import { join } from "node:path";
import { openSqliteFile } from "../../../../src/io/sql/sqlite/open.ts";
import { SqliteStatements } from "../../../../src/io/sql/sqlite/statements.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import type { Command } from "../../../../src/metadata/commands/command.ts";
import { decodeBatch, encodeBatch, encodeCommand } from "../../../../src/metadata/commands/command-format.ts";
import { type StateLocations, walFromUri } from "../../../../src/node/config/settings.ts";
import { type BackupOptions, type BackupProgress, backUp } from "../../../../src/node/ops/backup/backup.ts";
import { WalSource } from "../../../../src/node/ops/backup/wal-copy.ts";
import { runCommand, serveNode } from "../../../support/command.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";

const TIMEOUT_MS = 60_000;

/** Appends commands to the log on behalf of the last registration that wrote to it, as if that node were still running. */
function appendCommands(path: string, commandsOf: (existing: readonly Command[]) => readonly Command[]): void {
  const { database } = openSqliteFile(path);
  try {
    const statements = new SqliteStatements(database, () => systemClock.nowMs());
    const { rows } = statements.readLog(0, 1000);
    const last = rows.at(-1);
    if (last === undefined) throw new Error("expected the log to have rows");
    const commands = commandsOf(rows.flatMap(({ payload }) => decodeBatch(payload, "test row").commands));
    const insert = {
      rowId: "f".repeat(32),
      proposer: last.proposer,
      batch: last.batch + 1,
      payload: encodeBatch(commands.map(encodeCommand)),
      fences: [],
    };
    expect(statements.insertBatch(insert)).toMatchObject({ inserted: true });
  } finally {
    database.close();
  }
}

function locationsIn(data: string): StateLocations {
  return {
    clusterId: "picomq",
    dataDirectory: data,
    metadata: { kind: "sqlite-file", path: join(data, "meta.db") },
    storage: { kind: "file", id: 1, directory: join(data, "objects") },
    wal: walFromUri({ id: 2, scheme: "file", path: join(data, "wal"), parameters: new Map() }, (path) => path, "--wal"),
  };
}

/** Starts a process that appends consecutive numbers from `first` to a stream until it is killed. */
function startWriter(url: string, first: number): Bun.Subprocess {
  const script = `for (let n = ${first}; ; n++) await (await fetch("${url}", { method: "POST", body: String(n) })).text();`;
  return Bun.spawn([process.execPath, "-e", script], { stdio: ["ignore", "ignore", "ignore"] });
}

async function readAll(url: string): Promise<string[]> {
  const bodies: string[] = [];
  for (;;) {
    const page = (await (await fetch(`${url}?seq=${bodies.length}`)).json()) as { body: string }[];
    if (page.length === 0) return bodies;
    bodies.push(...page.map(({ body }) => body));
  }
}

test(
  "with a GC hold, a backup finishes and is complete although the node keeps uploading",
  async () => {
    await using temporary = await makeTemporaryFolder();
    const data = join(temporary.path, "data");
    const target = join(temporary.path, "copy");
    const before = await serveNode(data);
    expect((await fetch(`${before.picoUrl}/s`, { method: "PUT", headers: { "content-type": "text/plain" }, body: "0" })).status).toBe(201);
    await before.kill();
    appendCommands(join(data, "meta.db"), () => [{ type: "hold_removal", untilMs: systemClock.nowMs() + 3600_000 }]);
    const node = await serveNode(data, ["--wal-upload-interval-ms", "100"]);
    const url = `${node.picoUrl}/s`;
    const ackedCount = 100;
    for (let n = 1; n < ackedCount; n++) expect((await fetch(url, { method: "POST", body: String(n) })).status).toBe(200);
    const writer = startWriter(url, ackedCount);
    try {
      let waits = 0;
      const onProgress = ({ step, done }: BackupProgress) => {
        if (step !== "wal" || done > 0) return;
        waits += 1;
        // Long enough for several uploads.
        Bun.sleepSync(500);
      };
      await backUp({ locations: locationsIn(data), target, clock: systemClock, random: systemRandom, log: silentLog, onProgress });
      expect(waits).toBeGreaterThan(0);
    } finally {
      writer.kill();
      await writer.exited;
      await node.kill();
    }
    const restored = await serveNode(target);
    const bodies = await readAll(`${restored.picoUrl}/s`);
    expect(bodies.length).toBeGreaterThanOrEqual(ackedCount);
    expect(bodies).toEqual(bodies.map((_, n) => String(n)));
    expect(await restored.stop()).toBe(0);
  },
  TIMEOUT_MS,
);

test(
  "a backup starts over if a segment is committed while it is being checked for corruption",
  async () => {
    await using temporary = await makeTemporaryFolder();
    const data = join(temporary.path, "data");
    const node = await serveNode(data);
    await fetch(`${node.picoUrl}/s`, { method: "PUT", headers: { "content-type": "text/plain" } });
    for (const body of ["a", "needle", "b", "c"]) expect((await fetch(`${node.picoUrl}/s`, { method: "POST", body })).status).toBe(200);
    await node.kill();
    for (const name of fs.readdirSync(join(data, "wal")).filter((file) => file.endsWith(".wal"))) {
      const bytes = fs.readFileSync(join(data, "wal", name));
      if (bytes.includes("needle"))
        fs.writeFileSync(join(data, "wal", name), Buffer.from(bytes.toString("latin1").replace("needle", "noodle"), "latin1"));
    }
    const check = spyOn(WalSource.prototype, "isWrittenSince").mockImplementation(async (number) => {
      // The metadata rejects this commit, but the backup must assume that any proposal allows a trim.
      if (check.mock.calls.length === 1) {
        appendCommands(join(data, "meta.db"), (existing) => {
          const wal = existing.findLast((command) => command.type === "register")?.node ?? { nodeId: 1, nodeEpoch: 1 };
          return [{ type: "commit", wal, from: number + 1, to: number + 2, objects: [], closedStreams: [] }];
        });
      }
      return false;
    });
    let rounds = 0;
    const onProgress = ({ step }: BackupProgress) => {
      if (step === "metadata") rounds += 1;
    };
    const options: Omit<BackupOptions, "onProgress"> = {
      locations: locationsIn(data),
      target: join(temporary.path, "copy"),
      clock: systemClock,
      random: systemRandom,
      log: silentLog,
    };
    try {
      await expect(backUp({ ...options, onProgress })).rejects.toMatchObject({ code: "corrupt" });
      expect(rounds).toBe(2);
    } finally {
      check.mockRestore();
    }
  },
  TIMEOUT_MS,
);

test(
  "a backup omits an object that the node deletes meanwhile, without needing a GC hold",
  async () => {
    await using temporary = await makeTemporaryFolder();
    const data = join(temporary.path, "data");
    const target = join(temporary.path, "copy");
    const node = await serveNode(data, ["--wal-upload-interval-ms", "200"]);
    const response = await fetch(`${node.picoUrl}/s`, { method: "PUT", headers: { "content-type": "text/plain" }, body: "kept" });
    expect(response.status).toBe(201);
    const objects = () =>
      fs.existsSync(join(data, "objects/picomq/data"))
        ? fs.readdirSync(join(data, "objects"), { recursive: true, encoding: "utf8" }).filter((path) => /\/data\/.*\/\d+$/.test(path))
        : [];
    while (objects().length === 0) await Bun.sleep(5);
    // Repeat until the object's commit is in the log.
    while (!(await runCommand(["backup", "--to", join(temporary.path, "first"), "--data-dir", data])).output.includes("1 data object (")) {
      fs.rmSync(join(temporary.path, "first"), { recursive: true });
    }
    await node.kill();
    let rounds = 0;
    const onProgress = ({ step, done }: BackupProgress) => {
      if (step === "metadata") rounds += 1;
      if (step !== "objects" || done > 0 || rounds > 1) return;
      appendCommands(join(data, "meta.db"), (existing) => {
        const streamIds = existing.flatMap((command) => (command.type === "create_stream" ? command.streamId : []));
        const objectIds = existing.flatMap((command) => (command.type === "commit" ? command.objects.map(({ objectId }) => objectId) : []));
        return [
          ...streamIds.map((streamId) => ({ type: "delete_stream", streamId }) as const),
          { type: "merge_objects", inputs: objectIds, outputs: [] },
        ];
      });
      for (const path of objects()) fs.rmSync(join(data, "objects", path));
    };
    const report = await backUp({
      locations: locationsIn(data),
      target,
      clock: systemClock,
      random: systemRandom,
      log: silentLog,
      onProgress,
    });
    expect([rounds, report.objects, report.streams]).toEqual([2, 0, 0]);
    const restored = await serveNode(target);
    expect((await fetch(`${restored.picoUrl}/s`)).status).toBe(404);
    expect(await restored.stop()).toBe(0);
  },
  TIMEOUT_MS,
);
