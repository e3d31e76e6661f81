/** Runs `pico backup` on real nodes, and starts nodes on the copies. */
import { expect, test } from "bun:test";
import fs from "node:fs";
import { join } from "node:path";
import { takeOverWal } from "../../../../src/engine/recovery/wal-takeover.ts";
import { LocalDiskWal } from "../../../../src/engine/wal/stores/local.ts";
import { FsWalDirectory } from "../../../../src/io/storage/file/fs-wal-directory.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { systemRandom as random } from "../../../../src/lib/random.ts";
import { runCommand, type ServingNode, serveNode } from "../../../support/command.ts";
import { eventually } from "../../../support/eventually.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";

const TIMEOUT_MS = 60_000;

async function put(node: ServingNode, name: string, options: { body?: string; headers?: Record<string, string> } = {}): Promise<void> {
  const headers = { "content-type": "text/plain", ...options.headers };
  const response = await fetch(`${node.picoUrl}/${name}`, { method: "PUT", headers, body: options.body ?? null });
  await response.body?.cancel();
  expect(response.status).toBe(201);
}

/** Appends one record and returns the response status. */
async function append(node: ServingNode, name: string, body: string, headers: Record<string, string> = {}): Promise<number> {
  const response = await fetch(`${node.picoUrl}/${name}`, { method: "POST", headers, body });
  await response.body?.cancel();
  return response.status;
}

/** Returns the bodies of all records from the trim point `start`, and checks that earlier ones cannot be read. */
async function readAll(node: ServingNode, name: string, start = 0): Promise<string[]> {
  if (start > 0) expect((await fetch(`${node.picoUrl}/${name}?seq=${start - 1}`)).status).toBe(410);
  const bodies: string[] = [];
  for (;;) {
    const response = await fetch(`${node.picoUrl}/${name}?seq=${start + bodies.length}`);
    expect(response.status).toBe(200);
    const page = (await response.json()) as { seq: number; body: string }[];
    if (page.length === 0) return bodies;
    expect(page[0]?.seq).toBe(start + bodies.length);
    bodies.push(...page.map(({ body }) => body));
  }
}

/** Appends `<name>-<n>` sequentially until `end` is called. `acked` counts the acknowledged appends. */
function startWriter(node: ServingNode, name: string) {
  const state = { acked: 0, isEnding: false };
  const run = async () => {
    while (!state.isEnding) {
      expect(await append(node, name, `${name}-${state.acked}`)).toBe(200);
      state.acked += 1;
    }
  };
  const ended = run();
  return {
    get acked() {
      return state.acked;
    },
    async end() {
      state.isEnding = true;
      await ended;
    },
  };
}

test(
  "a backup under load contains every record acknowledged before it, in order, and both nodes keep working",
  async () => {
    await using temporary = await makeTemporaryFolder();
    const copy = join(temporary.path, "copy");
    const node = await serveNode(join(temporary.path, "data"), ["--wal-upload-interval-ms", "300"]);
    const names = ["a", "b", "c", "d"];
    for (const name of names) await put(node, name);
    const writers = names.map((name) => startWriter(node, name));
    const objects = join(temporary.path, "data/objects/picomq/data");
    await eventually(() => writers.every(({ acked }) => acked > 100) && fs.existsSync(objects));

    const before = writers.map(({ acked }) => acked);
    const result = await runCommand(["backup", "--to", copy, "--data-dir", join(temporary.path, "data")]);
    expect(result).toMatchObject({ exitCode: 0, errors: "" });
    expect(result.output).toContain(`backed up to ${copy}\nmetadata: 4 streams,`);
    const after = writers.map(({ acked }) => acked);
    await eventually(() => writers.every(({ acked }, i) => acked > (after[i] ?? 0)));
    for (const writer of writers) await writer.end();

    const restored = await serveNode(copy);
    for (const [i, name] of names.entries()) {
      const bodies = await readAll(restored, name);
      expect(bodies.length).toBeGreaterThanOrEqual(before[i] ?? 0);
      expect(bodies).toEqual(bodies.map((_, n) => `${name}-${n}`));
      expect(await append(restored, name, `${name}-${bodies.length}`)).toBe(200);
      expect(await readAll(restored, name)).toEqual([...bodies, `${name}-${bodies.length}`]);
    }
    expect(await restored.stop()).toBe(0);

    for (const [i, name] of names.entries()) {
      const bodies = await readAll(node, name);
      expect(bodies).toEqual(Array.from({ length: writers[i]?.acked ?? 0 }, (_, n) => `${name}-${n}`));
    }
    expect(await node.stop()).toBe(0);
  },
  TIMEOUT_MS,
);

test(
  "a backup preserves trims, forks, closes, initial records and producers for records that are only in the WAL",
  async () => {
    await using temporary = await makeTemporaryFolder();
    const copy = join(temporary.path, "copy");
    const node = await serveNode(join(temporary.path, "data"));
    const producer = (seq: number) => ({ "pico-producer-id": "p", "pico-producer-epoch": "0", "pico-producer-seq": String(seq) });
    await put(node, "trimmed");
    for (const n of [0, 1, 2]) expect(await append(node, "trimmed", `t${n}`, producer(n))).toBe(200);
    expect(await append(node, "trimmed", "", { "pico-trim-seq": "2" })).toBe(200);
    await put(node, "full", { body: "only", headers: { "pico-closed": "true" } });
    const forked = await fetch(`${node.durableStreamsUrl}/fork`, {
      method: "PUT",
      headers: { "content-type": "text/plain", "stream-forked-from": "/trimmed" },
    });
    expect(forked.status).toBe(201);

    const result = await runCommand(["backup", "--to", copy, "--data-dir", join(temporary.path, "data")]);
    expect(result).toMatchObject({ exitCode: 0, errors: "" });
    expect(result.output).toContain("0 data objects");
    expect(await node.stop()).toBe(0);

    const restored = await serveNode(copy);
    expect(await readAll(restored, "trimmed", 2)).toEqual(["t2"]);
    expect(await readAll(restored, "fork", 2)).toEqual(["t2"]);
    expect(await readAll(restored, "full")).toEqual(["only"]);
    expect(await append(restored, "full", "no")).toBe(409);
    expect(await append(restored, "trimmed", "t2", producer(2))).toBe(200);
    expect(await append(restored, "trimmed", "t3", producer(3))).toBe(200);
    expect(await readAll(restored, "trimmed", 2)).toEqual(["t2", "t3"]);
    expect(await restored.stop()).toBe(0);
  },
  TIMEOUT_MS,
);

test(
  "backs up a stopped node with custom paths, and fails with the key of a truncated or missing object",
  async () => {
    await using temporary = await makeTemporaryFolder();
    const locationFlags = [
      ...["--meta-url", `sqlite:${join(temporary.path, "m/meta.db")}`],
      ...["--storage", `1@file://${join(temporary.path, "o")}`],
      ...["--wal", `2@file://${join(temporary.path, "w")}`],
      ...["--cluster-id", "mine"],
    ];
    const node = await serveNode(join(temporary.path, "data"), locationFlags);
    await put(node, "s", { body: "kept" });
    const walFiles = () => fs.readdirSync(join(temporary.path, "w")).filter((name) => name.endsWith(".wal"));
    expect(walFiles()).not.toEqual([]);
    expect(await node.stop()).toBe(0);
    // A local disk has no late writes, so a graceful stop leaves no WAL files for the next startup to delete.
    expect(walFiles()).toEqual([]);

    const copy = join(temporary.path, "copy");
    const result = await runCommand(["backup", "--to", copy, ...locationFlags]);
    expect(result).toMatchObject({ exitCode: 0, errors: "" });
    expect(result.output).toContain("1 data object (");
    expect(result.output).toContain(`pico serve --data-dir ${copy} --cluster-id mine`);
    const restored = await serveNode(copy, ["--cluster-id", "mine"]);
    expect(await readAll(restored, "s")).toEqual(["kept"]);
    expect(await restored.stop()).toBe(0);

    const key = fs
      .readdirSync(join(temporary.path, "o"), { recursive: true, encoding: "utf8" })
      .find((path) => /\/data\/.*\/\d+$/.test(path));
    const object = join(temporary.path, "o", key ?? "none");
    fs.truncateSync(object, fs.statSync(object).size - 1);
    const cut = await runCommand(["backup", "--to", join(temporary.path, "first"), ...locationFlags]);
    expect(cut).toMatchObject({ exitCode: 1, errors: expect.stringContaining(`the data object ${key}`) });
    fs.rmSync(object);
    const rejected = await runCommand(["backup", "--to", join(temporary.path, "second"), ...locationFlags]);
    expect(rejected.exitCode).toBe(1);
    expect(rejected.errors).toContain(`the data object ${key} is missing`);
    expect(fs.existsSync(join(temporary.path, "second/meta.db"))).toBe(false);
  },
  TIMEOUT_MS,
);

test(
  "the printed command starts a node that serves the copied streams, even if the node id is not 1",
  async () => {
    await using temporary = await makeTemporaryFolder();
    const data = join(temporary.path, "data");
    const node = await serveNode(data, ["--node-id", "2"]);
    await put(node, "s", { body: "kept" });
    const copy = join(temporary.path, "copy");
    const result = await runCommand(["backup", "--to", copy, "--data-dir", data]);
    expect(result).toMatchObject({ exitCode: 0, errors: "" });
    expect(await node.stop()).toBe(0);

    const flags = new RegExp(`pico serve --data-dir ${copy}(.*)$`, "m").exec(result.output)?.[1];
    const restored = await serveNode(
      copy,
      flags?.split(" ").filter((arg) => arg !== ""),
    );
    expect(await readAll(restored, "s")).toEqual(["kept"]);
    expect(await restored.stop()).toBe(0);
  },
  TIMEOUT_MS,
);

test(
  "backup and startup fail if the WAL is in another directory, and a copy with an empty WAL starts",
  async () => {
    await using temporary = await makeTemporaryFolder();
    const data = join(temporary.path, "data");
    const wal = ["--wal", `2@file://${join(temporary.path, "w")}`];
    const node = await serveNode(data, [...wal, "--wal-upload-interval-ms", "200"]);
    await put(node, "s", { body: "uploaded" });
    const copy = join(temporary.path, "copy");
    const backupArgs = ["backup", "--data-dir", data, ...wal];
    // Repeat until everything is uploaded, so that the copy has no segments.
    for (let attempt = 1; ; attempt++) {
      const result = await runCommand([...backupArgs, "--to", copy]);
      expect(result).toMatchObject({ exitCode: 0, errors: "" });
      if (result.output.includes(" 0 WAL segments")) break;
      expect(attempt).toBeLessThan(10);
      fs.rmSync(copy, { recursive: true });
    }
    expect(await append(node, "s", "acknowledged")).toBe(200);
    await node.kill();

    fs.mkdirSync(join(data, "wal"));
    const rejected =
      /^pico: (the copy is unfinished: )?WAL \S+ may hold acknowledged records, but it is missing from local disk at \S+\/data\/wal \(it was written to local disk at \S+\/w\);/m;
    const backup = await runCommand(["backup", "--to", join(temporary.path, "second"), "--data-dir", data]);
    expect(backup).toMatchObject({ exitCode: 1, errors: expect.stringMatching(rejected) });
    const start = await runCommand(["serve", "--data-dir", data, "--listen", "127.0.0.1:0", "--no-ds", "--no-admin"]);
    expect(start).toMatchObject({ exitCode: 1, errors: expect.stringMatching(rejected) });

    const again = await serveNode(data, wal);
    expect(await readAll(again, "s")).toEqual(["uploaded", "acknowledged"]);
    expect(await again.stop()).toBe(0);
    const restored = await serveNode(copy);
    expect(await readAll(restored, "s")).toEqual(["uploaded"]);
    expect(await restored.stop()).toBe(0);
  },
  TIMEOUT_MS,
);

test(
  "the backup of a node that crashed during recovery contains its previous incarnation's records",
  async () => {
    await using temporary = await makeTemporaryFolder();
    const data = join(temporary.path, "data");
    const copy = join(temporary.path, "copy");
    const node = await serveNode(data);
    await put(node, "s");
    for (const n of [0, 1, 2]) expect(await append(node, "s", `r${n}`)).toBe(200);
    await node.kill();
    const store = await LocalDiskWal.open({ directory: new FsWalDirectory(join(data, "wal")), random });
    const [registration] = await store.registrations();
    if (registration === undefined) throw new Error("no WAL");
    const takenBy = { ...registration, nodeEpoch: registration.nodeEpoch + 1 };
    await takeOverWal({ store, clock: systemClock, random, registration, position: 0, takenBy });
    await store.close();

    const result = await runCommand(["backup", "--to", copy, "--data-dir", data]);
    expect(result).toMatchObject({ exitCode: 0, errors: "" });
    for (const directory of [copy, data]) {
      const restored = await serveNode(directory);
      expect(await readAll(restored, "s")).toEqual(["r0", "r1", "r2"]);
      expect(await restored.stop()).toBe(0);
    }
  },
  TIMEOUT_MS,
);

test(
  "a backup fails and names a corrupt WAL segment if a later segment shows that it was durable",
  async () => {
    await using temporary = await makeTemporaryFolder();
    const data = join(temporary.path, "data");
    const node = await serveNode(data);
    await put(node, "s");
    for (const n of [0, 1, 2, 3]) expect(await append(node, "s", `needle-${n}`)).toBe(200);
    // The node has the records in memory and does not notice.
    for (const name of fs.readdirSync(join(data, "wal")).filter((file) => file.endsWith(".wal"))) {
      const path = join(data, "wal", name);
      const at = fs.readFileSync(path).indexOf("needle-1");
      if (at === -1) continue;
      const file = fs.openSync(path, "r+");
      fs.writeSync(file, "x", at);
      fs.closeSync(file);
    }
    const rejected = await runCommand(["backup", "--to", join(temporary.path, "copy"), "--data-dir", data]);
    expect(await node.stop()).toBe(0);
    expect(rejected.exitCode).toBe(1);
    expect(rejected.errors).toMatch(
      /^pico: the copy is unfinished: WAL segment .* is missing or corrupt, but segment \d+ shows that it was durable; .*--force/,
    );
  },
  TIMEOUT_MS,
);

test(
  "an unusable path exits with code 1 and is named, and invalid arguments exit with code 2",
  async () => {
    await using temporary = await makeTemporaryFolder();
    const target = join(temporary.path, "target");
    const run = (...args: string[]) => runCommand(["backup", ...args]);

    const nothing = await run("--to", target, "--data-dir", join(temporary.path, "none"));
    expect(nothing.exitCode).toBe(1);
    expect(nothing.errors).toContain(join(temporary.path, "none/meta.db"));
    expect(fs.existsSync(target)).toBe(false);

    const unrelated = join(temporary.path, "unrelated");
    for (const name of ["objects", "wal"]) fs.mkdirSync(join(unrelated, name), { recursive: true });
    fs.writeFileSync(join(unrelated, "meta.db"), "not a database, but long enough for SQLite to read the first page");
    const other = await run("--to", target, "--data-dir", unrelated);
    expect(other.exitCode).toBe(1);
    expect(other.errors).toContain(join(unrelated, "meta.db"));

    fs.writeFileSync(join(target, "note"), "mine");
    const full = await run("--to", target, "--data-dir", unrelated);
    expect(full).toMatchObject({ exitCode: 1, errors: `pico: --to ${target} is not empty; choose a new or empty directory\n` });
    expect(fs.readdirSync(target)).toContain("note");

    const memory = await run("--to", join(temporary.path, "m"), "--meta-url", "sqlite::memory:");
    expect(memory).toMatchObject({ exitCode: 1, errors: expect.stringContaining("in the node's memory") });
    expect(await run("--data-dir", unrelated)).toMatchObject({ exitCode: 2, errors: expect.stringContaining("--to is required") });
    expect(await run("--to", target, "--listen", "127.0.0.1:0")).toMatchObject({ exitCode: 2 });
    expect(await run("--help")).toMatchObject({ exitCode: 0, output: expect.stringContaining("acknowledged before the command began") });
  },
  TIMEOUT_MS,
);
