/** `pico backup` while the node deletes objects or uploads its WAL. */
import { expect, spyOn, test } from "bun:test";
import fs from "node:fs";
import { join } from "node:path";
import { systemClock } from "../../../../src/lib/clock.ts";
import { WalSource } from "../../../../src/node/ops/backup/capture/wal-source.ts";
import type { CopyProgress } from "../../../../src/node/ops/backup/core/setup.ts";
import { runCommand, serveNode } from "../../../support/command.ts";
import { eventually } from "../../../support/eventually.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { appendCommands, backUp } from "./races.ts";

const TIMEOUT_MS = 60_000;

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
      const onProgress = ({ step }: CopyProgress) => {
        if (step !== "wal") return;
        waits += 1;
        // Long enough for several uploads.
        Bun.sleepSync(500);
      };
      await backUp(data, target, onProgress);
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
    let attempts = 0;
    const onProgress = ({ step }: CopyProgress) => {
      if (step === "wal") attempts += 1;
    };
    try {
      await expect(backUp(data, join(temporary.path, "copy"), onProgress)).rejects.toMatchObject({ code: "corrupt" });
      // The third one confirms the loss.
      expect(attempts).toBe(3);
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
    await eventually(() => objects().length > 0);
    // Repeat until the object's commit is in the log.
    while (!(await runCommand(["backup", "--to", join(temporary.path, "first"), "--data-dir", data])).output.includes("1 data object (")) {
      fs.rmSync(join(temporary.path, "first"), { recursive: true });
    }
    await node.kill();
    let rounds = 0;
    const onProgress = ({ step }: CopyProgress) => {
      if (step === "metadata") rounds += 1;
      if (step !== "copying" || objects().length === 0) return;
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
    const { report } = await backUp(data, target, onProgress);
    expect([rounds, report.objects, report.streams]).toEqual([2, 0, 0]);
    const restored = await serveNode(target);
    expect((await fetch(`${restored.picoUrl}/s`)).status).toBe(404);
    expect(await restored.stop()).toBe(0);
  },
  TIMEOUT_MS,
);
