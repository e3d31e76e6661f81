/** Two processes with one node id share a bucket and a SQLite file. One is paused, and the other takes over. */
import { Database } from "bun:sqlite";
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describeOnMinio } from "../../../support/minio.ts";
import { FaultProxy } from "../../store-faults/fault-proxy.ts";
import { HttpConnection } from "../http-connection.ts";
import { freePorts } from "../node-process.ts";
import { TestNode } from "../test-node.ts";

const TEST_MS = 120_000;
/** Each writer has a request in flight when the process is paused. */
const WRITERS = 16;
/** Shorter than the S3 client's timeout, so that the responses are waiting when the process resumes. */
const STALL_MS = 4000;

describeOnMinio("two processes with one node id on a bucket", (minio) => {
  test(
    "the second takes over while the first is paused; on resuming, the first accepts nothing, logs why and exits",
    async () => {
      // The pause can fall between the node's last check and its write to the socket. Each writer then gets the one
      // acknowledgement that was on its way, for a record that the second process has.
      const { late } = await pauseAndReplace(minio().uri(), minio().uri());
      const writers = late.map((body) => body.split(".")[0]);
      expect(writers).toEqual([...new Set(writers)]);
    },
    TEST_MS,
  );

  test(
    "writes that the store accepted before the pause are not acknowledged after it",
    async () => {
      const proxy = await FaultProxy.start(Number(new URL(minio().endpoint).port), STALL_MS);
      try {
        const direct = minio().uri("/stalled");
        const { late, inStream } = await pauseAndReplace(direct.replace(minio().endpoint, proxy.url), direct, async () => {
          await proxy.set("stall");
          await Bun.sleep(STALL_MS / 2);
        });
        expect(late).toEqual([]);
        expect(inStream).toBeGreaterThanOrEqual(WRITERS);
      } finally {
        await proxy.close();
      }
    },
    TEST_MS,
  );
});

interface Takeover {
  /** Appends that the first process acknowledged after the takeover. */
  readonly late: readonly string[];
  /** The number of the first process's records that are in the stream but were never acknowledged. */
  readonly inStream: number;
}

/** Pauses the node outside a transaction, because a process paused inside one would keep the SQLite file locked. */
async function pauseWithoutLock({ process, dataDirectory }: TestNode): Promise<void> {
  using database = new Database(join(dataDirectory, "meta.db"), { readwrite: true });
  for (;;) {
    process.signal("SIGSTOP");
    try {
      database.run("BEGIN IMMEDIATE");
      database.run("ROLLBACK");
      return;
    } catch (error) {
      if ((error as { code?: string }).code !== "SQLITE_BUSY") throw error;
      process.signal("SIGCONT");
      await Bun.sleep(10);
    }
  }
}

/**
 * Pauses a loaded node after `beforePause`, starts a second process with its id, and resumes the first. Checks everything
 * except late acknowledgements, which it returns.
 */
async function pauseAndReplace(firstStorage: string, secondStorage: string, beforePause = () => Bun.sleep(1500)): Promise<Takeover> {
  await using first = await TestNode.create();
  await using second = await TestNode.create(first.dataDirectory);
  await first.start("--storage", firstStorage);
  await first.create("/s");
  const acknowledged: string[] = [];
  const late: string[] = [];
  let isTaken = false;
  let isStopped = false;
  const writers = Array.from({ length: WRITERS }, async (_, writer) => {
    const connection = new HttpConnection(first.ports.pico);
    for (let number = 0; !isStopped; number++) {
      const body = `${writer}.${number};`;
      const response = await connection.request({ method: "POST", path: "/s", headers: { "content-type": "text/plain" }, body });
      if (response === null) break;
      if (response.status === 200) (isTaken ? late : acknowledged).push(body);
    }
    connection.close();
  });
  await beforePause();

  await pauseWithoutLock(first);
  await second.start("--storage", secondStorage);
  expect(readFileSync(second.logPath, "utf8")).toContain("waiting for its heartbeats to stop");
  expect((await second.append("/s", "second;")).status).toBe(200);

  isTaken = true;
  first.process.signal("SIGCONT");
  expect(await first.process.exited).toEqual({ exitCode: 1, signal: null });
  isStopped = true;
  await Promise.all(writers);
  expect(first.process.logTail()).toMatch(/fenced/);

  const records = (await second.read("/s")).body.toString().split(";").slice(0, -1);
  expect(records.filter((body) => body === "second")).toHaveLength(1);
  expect(new Set(records).size).toBe(records.length);
  const missing = [...acknowledged, ...late].filter((body) => !records.includes(body.slice(0, -1)));
  expect(missing).toEqual([]);
  // The second process now holds the lock, so its heartbeat or its lock makes a third refuse to start.
  const third = await second.failToStart({ ports: await freePorts(), flags: ["--storage", secondStorage] });
  expect(third.exitCode).toBe(1);
  expect(third.errors).toContain("is alive");
  expect((await second.append("/s", "still;")).status).toBe(200);
  expect(await second.process.stop()).toBe(0);
  return { late, inStream: records.length - 1 - acknowledged.length - late.length };
}
