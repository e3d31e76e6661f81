/** Runs each row of "Coming from BullMQ" on the real BullMQ with a real Redis, and on a node. BullMQ is the version of the benchmarks. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type RedisServer, startRedis } from "../../../bench/lib/redis.ts";
import { PicoClient } from "../../../src/client/index.ts";
import { ServeProcess } from "../../client/serve-process.ts";
import { allowSkip } from "../../support/allow-skip.ts";
import { CURRENT_PROGRAM } from "../../support/pico-program.ts";
import { DEFAULTS } from "./defaults.ts";
import { MANAGING } from "./managing.ts";
import { SENDING } from "./sending.ts";
import { BullSide, PicoSide } from "./sides.ts";
import { WORKING } from "./working.ts";

/** The first case may have to install BullMQ. */
const CASE_MS_MAX = 300_000;
const CHECKS = Object.entries({ ...SENDING, ...WORKING, ...MANAGING, ...DEFAULTS });
const skipReason = Bun.which("redis-server") === null ? allowSkip("redis-server is missing") : null;

test("each row of the page has a check", () => {
  const page = readFileSync(join(import.meta.dir, "../../../docs/guides/bullmq.md"), "utf8");
  const rows = Array.from(page.matchAll(/^\| (?!to \||what \||---)(.+?) \|/gm), ([, subject]) => subject);
  expect(rows).toEqual(CHECKS.map(([subject]) => subject));
});

describe.skipIf(skipReason !== null)("the row", () => {
  let redis: RedisServer;
  let server: ServeProcess;

  beforeAll(async () => {
    [redis, server] = await Promise.all([startRedis([]), ServeProcess.start(CURRENT_PROGRAM)]);
  }, CASE_MS_MAX);

  afterAll(() => Promise.all([redis[Symbol.asyncDispose](), server.remove()]));

  test.each(CHECKS)(
    "%j is true",
    async (subject, check) => {
      const name = subject.replaceAll(" ", "-");
      await using bull = await BullSide.open(name, redis.port);
      await using pico = new PicoSide(new PicoClient({ url: server.picoUrl }), name);
      await pico.queue.create();
      await check(bull, pico);
    },
    CASE_MS_MAX,
  );
});
