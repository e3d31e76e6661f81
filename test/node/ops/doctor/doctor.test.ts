import { Database } from "bun:sqlite";
import { expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { FlagValues } from "../../../../src/cli/framework/flag-values.ts";
import { readServeSettings } from "../../../../src/cli/server/serve-settings.ts";
import { encodeMarker, markerKey } from "../../../../src/engine/gc/markers.ts";
import { SqliteStore } from "../../../../src/io/sql/sqlite/sqlite-store.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { runChecks } from "../../../../src/node/ops/doctor/doctor.ts";
import type { Finding } from "../../../../src/node/ops/doctor/finding.ts";
import { checkClock, describeOpenFiles } from "../../../../src/node/ops/doctor/system.ts";
import { startLockHolder } from "../../../io/storage/file/lock-holder.ts";

const ANY_PORTS = { "--listen": "127.0.0.1:0", "--ds-listen": "127.0.0.1:0", "--admin-listen": "127.0.0.1:0" };

function temporaryDirectory(): { readonly path: string; [Symbol.dispose](): void } {
  const path = mkdtempSync(join(tmpdir(), "pico-doctor-"));
  return { path, [Symbol.dispose]: () => rmSync(path, { recursive: true, force: true }) };
}

async function findingsOf(given: Record<string, string>, clock = systemClock): Promise<Map<string, Finding>> {
  const flags = new Map(Object.entries({ ...ANY_PORTS, ...given }).map(([flag, text]) => [flag, [text]]));
  const findings = new Map<string, Finding>();
  for await (const finding of runChecks(readServeSettings(new FlagValues(flags, {}), "/nowhere"), clock)) {
    expect(findings.has(finding.what)).toBe(false);
    findings.set(finding.what, finding);
  }
  return findings;
}

/** Creates a database as a node would. */
async function makeDatabase(path: string): Promise<void> {
  const store = new SqliteStore({ path, clock: systemClock, onWarning: () => {} });
  await store.open("test");
  await store.close();
}

test("a missing data directory passes, and doctor creates nothing", async () => {
  using directory = temporaryDirectory();
  const findings = await findingsOf({ "--data-dir": join(directory.path, "new") });
  expect([...findings.values()].filter(({ level }) => level === "fail")).toEqual([]);
  for (const what of ["metadata folder", "objects folder", "WAL folder", "database"]) {
    expect(findings.get(what)).toMatchObject({ level: "ok", detail: expect.stringContaining("does not exist yet") });
  }
  expect(readdirSync(directory.path)).toEqual([]);
});

test("a node id from the automatic range gets a warning", async () => {
  using directory = temporaryDirectory();
  const findings = await findingsOf({ "--data-dir": directory.path, "--node-id": "1000001" });
  expect(findings.get("node id")).toMatchObject({ level: "warn", detail: expect.stringContaining("range of --node-id auto") });
});

test("a path that is a file, or is under one, fails and names the flags to change", async () => {
  using directory = temporaryDirectory();
  const path = join(directory.path, "file");
  writeFileSync(path, "");
  for (const dataDirectory of [path, join(path, "below")]) {
    const findings = await findingsOf({ "--data-dir": dataDirectory });
    expect(findings.get("WAL folder")).toMatchObject({ level: "fail", detail: expect.stringContaining("--data-dir or --wal") });
    expect(findings.has("WAL space")).toBe(false);
  }
});

test("warns about in-memory backends", async () => {
  const findings = await findingsOf({ "--meta-url": "sqlite::memory:", "--storage": "1@mem://d", "--wal": "2@mem://w" });
  for (const what of ["metadata folder", "objects folder", "WAL folder", "database"]) {
    expect(findings.get(what)).toMatchObject({ level: "warn", detail: expect.stringContaining("in memory") });
  }
});

test("checks a database without creating or changing a file", async () => {
  using directory = temporaryDirectory();
  const path = join(directory.path, "meta.db");
  await makeDatabase(path);
  const names = readdirSync(directory.path);
  const bytes = readFileSync(path);
  const { level, detail } = (await findingsOf({ "--data-dir": directory.path })).get("database") ?? {};
  expect([level, detail]).toEqual(["ok", expect.stringContaining("schema version 1")]);
  expect(readdirSync(directory.path)).toEqual(names);
  expect(readFileSync(path).equals(bytes)).toBe(true);
});

test("a corrupt, too new, unrelated or invalid database fails with a remedy", async () => {
  const cases: [string, (path: string) => void, RegExp][] = [
    ["no database", (path) => writeFileSync(path, "x".repeat(5000)), /not a database.*restore a backup/],
    [
      "of another program",
      (path) => {
        rmSync(path);
        using other = new Database(path, { create: true });
        other.run("CREATE TABLE t (a)");
      },
      /not a PicoMQ database; check --data-dir/,
    ],
    [
      "of a newer version",
      (path) => {
        using later = new Database(path);
        later.run("UPDATE pico_schema SET version = 99");
        later.run("PRAGMA wal_checkpoint(TRUNCATE)");
      },
      /schema version 99.*run a newer version/,
    ],
    [
      "corrupt pages",
      (path) => {
        const bytes = readFileSync(path);
        bytes.fill(0xff, 4096, 4096 * 3);
        writeFileSync(path, bytes);
      },
      /corrupt|malformed/,
    ],
    ["a directory", (path) => [rmSync(path), mkdirSync(path)], /is not a file/],
    ["a log without its index", (path) => writeFileSync(`${path}-wal`, "x"), /-wal file/],
  ];
  for (const [what, breakDatabase, detail] of cases) {
    using directory = temporaryDirectory();
    const path = join(directory.path, "meta.db");
    await makeDatabase(path);
    breakDatabase(path);
    const finding = (await findingsOf({ "--data-dir": directory.path })).get("database");
    expect([what, finding]).toMatchObject([
      what,
      { level: what.startsWith("a log") ? "warn" : "fail", what: "database", detail: expect.stringMatching(detail) },
    ]);
  }
});

test("another cluster's database fails, and the message names that cluster", async () => {
  using directory = temporaryDirectory();
  const path = join(directory.path, "meta.db");
  await makeDatabase(path);
  const [ours, another] = ["0a".repeat(16), "0b".repeat(16)];
  {
    using database = new Database(path);
    database.run("UPDATE pico_schema SET cluster_identity = ?", [ours]);
    database.run("UPDATE log_head SET head = 1");
    database.run("PRAGMA wal_checkpoint(TRUNCATE)");
  }
  const check = async (clusterId: string) =>
    (await findingsOf({ "--data-dir": directory.path, "--cluster-id": clusterId })).get("database");
  const mark = (clusterId: string, clusterIdentity: string) => {
    const file = join(directory.path, "objects", markerKey(clusterId, 1));
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, encodeMarker({ index: 1, rowId: "00".repeat(16), clusterIdentity, clusterId }));
  };
  expect(await check("shop")).toMatchObject({ level: "ok" });
  mark("mail", another);
  expect(await check("shop")).toMatchObject({ level: "ok" });
  mark("shop", ours);
  expect(await check("shop")).toMatchObject({ level: "ok" });
  for (const other of ["mail", "new"]) {
    expect(await check(other)).toMatchObject({ level: "fail", detail: expect.stringContaining("--cluster-id shop") });
  }
});

test("a port in use by another program fails and names the flag to change", async () => {
  const other = createServer((socket) => socket.end("HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nhi"));
  await new Promise<void>((resolve) => other.listen(0, "127.0.0.1", resolve));
  const address = other.address();
  const port = typeof address === "object" ? address?.port : 0;
  for (const [what, flag] of [
    ["pico listener", "--listen"],
    ["ds listener", "--ds-listen"],
    ["admin listener", "--admin-listen"],
  ] as const) {
    const finding = (await findingsOf({ "--meta-url": "sqlite::memory:", "--storage": "1@mem://d", [flag]: `127.0.0.1:${port}` })).get(
      what,
    );
    expect([finding?.level, finding?.detail]).toEqual([
      "fail",
      `127.0.0.1:${port} is in use by another program; stop it (ss -ltnp shows the process), or choose another port with ${flag}`,
    ]);
  }
  other.close();
  expect((await findingsOf({ "--listen": "192.0.2.1:4437", "--insecure-allow-remote": "" })).get("pico listener")).toMatchObject({
    level: "fail",
    detail: expect.stringContaining("EADDRNOTAVAIL"),
  });
});

test("warns if the clock is earlier than the last database write", async () => {
  using directory = temporaryDirectory();
  const path = join(directory.path, "meta.db");
  await makeDatabase(path);
  {
    using database = new Database(path);
    database.run("INSERT INTO log VALUES (1, ?, 'r', 1, 1, 1, x'00')", [Date.now() + 3_600_000]);
    database.run("PRAGMA wal_checkpoint(TRUNCATE)");
  }
  const finding = (await findingsOf({ "--data-dir": directory.path })).get("clock");
  expect(finding).toMatchObject({
    level: "warn",
    detail: expect.stringMatching(/3[56]\d\d\.\d s before the last database write: .+; synchronize the clock/),
  });
});

test("distinguishes a clock that jumps, runs backwards or was never set", () => {
  const nowMs = Date.UTC(2026, 5, 1);
  const clocks = (wallMs: number, monotonicMs: number) => ({ wallMs, monotonicMs });
  const level = (after: [number, number], lastWriteMs: number | null = null) =>
    checkClock(clocks(nowMs, 100), clocks(...after), lastWriteMs).level;
  expect(level([nowMs + 50, 150])).toBe("ok");
  expect(level([nowMs + 50, 150], nowMs)).toBe("ok");
  expect(level([nowMs + 50, 150], nowMs + 1050)).toBe("ok");
  expect(level([nowMs + 50, 150], nowMs + 1051)).toBe("warn");
  expect(level([nowMs + 5000, 150])).toBe("warn");
  expect(level([nowMs - 5000, 150])).toBe("warn");
  expect(level([nowMs, 99])).toBe("fail");
  expect(checkClock(clocks(0, 0), clocks(50, 50), null).level).toBe("fail");
});

test("rates the open file limit by the number of connections that it allows", () => {
  const limits = (text: string) =>
    `Limit                     Soft Limit           Hard Limit           Units\nMax open files            ${text}                 ${text}              files\n`;
  for (const [text, level] of [
    ["0", "fail"],
    ["256", "fail"],
    ["257", "warn"],
    ["1024", "warn"],
    ["4352", "ok"],
    ["unlimited", "ok"],
  ] as const) {
    expect([text, describeOpenFiles(limits(text)).level]).toEqual([text, level]);
  }
  expect(describeOpenFiles(limits("1024")).detail).toContain("768 connections");
  expect(describeOpenFiles(null).level).toBe("ok");
});

test("the lock decides whether a node runs, whatever process has the recorded id here", async () => {
  using directory = temporaryDirectory();
  const lockPath = join(directory.path, "wal/~lock");
  const lockDetail = async () => (await findingsOf({ "--data-dir": directory.path })).get("lock")?.detail;
  mkdirSync(dirname(lockPath));
  const holder = await startLockHolder(lockPath);
  try {
    // A node in a container records the id 1.
    writeFileSync(`${lockPath}.holder`, "1\n");
    expect(await lockDetail()).toStartWith("a node runs on");
  } finally {
    await holder.kill();
  }
  expect(await lockDetail()).toStartWith("process 1 did not shut down cleanly");
});
