import { expect, spyOn, test } from "bun:test";
import { join } from "node:path";
import { LOG_BUFFER_FLUSH_MS, LOG_BUFFER_LENGTH_MAX, LogBuffer } from "../../../src/cli/framework/log-buffer.ts";
import { utf8Decoder } from "../../../src/lib/bytes.ts";
import { ManualClock, quiet, settled } from "../../support/manual-clock.ts";

/** An output that a test can stall, or fail as if the disk were full. */
class Reader {
  text = "";
  writes = 0;
  isFull = false;
  stall: Promise<void> | null = null;
  async write(bytes: Uint8Array): Promise<void> {
    this.writes += 1;
    await this.stall;
    if (this.isFull) throw new Error("no space left on device");
    this.text += utf8Decoder.decode(bytes);
  }
}

function setUp() {
  const clock = new ManualClock();
  const reader = new Reader();
  const queue = new LogBuffer(clock, (lines) => log.write(`lost ${lines}\n`));
  const log = queue.to(reader);
  return { clock, reader, queue, log };
}

test("a stalled reader gets the buffered lines in order, then the number of dropped lines", async () => {
  const { reader, queue, log } = setUp();
  const { promise, resolve } = Promise.withResolvers<void>();
  reader.stall = promise;
  const line = `${"x".repeat(1023)}\n`;
  const kept = LOG_BUFFER_LENGTH_MAX / line.length + 1;
  for (let number = 0; number < kept + 50; number++) log.write(line);
  await quiet();
  expect([reader.text, reader.writes]).toEqual(["", 1]);
  resolve();
  await settled(queue.whenWritten());
  expect(reader.text === `${line.repeat(kept)}lost 50\n`).toBeTrue();
  log.write("next\n");
  await settled(queue.whenWritten());
  expect(reader.text).toEndWith("lost 50\nnext\n");
});

test("lines are dropped while the disk is full, and the loss is reported once writes succeed", async () => {
  const { reader, queue, log } = setUp();
  reader.isFull = true;
  for (let number = 0; number < 3; number++) {
    log.write(`${number}\n`);
    await settled(queue.whenWritten());
  }
  reader.isFull = false;
  log.write("next\n");
  await settled(queue.whenWritten());
  expect(reader.text).toBe("next\nlost 3\n");
});

test("two outputs share one write at a time, in line order", async () => {
  const { reader, queue, log } = setUp();
  const order: string[] = [];
  const other = queue.to({ write: async (bytes) => void order.push(utf8Decoder.decode(bytes), reader.text) });
  log.write("a\n");
  other.write("b\n");
  log.write("c\n");
  await settled(queue.whenWritten());
  expect(order).toEqual(["b\n", "a\n"]);
  expect(reader.text).toBe("a\nc\n");
});

test("writeLast lets a write in flight finish before it starts the queued ones", () => {
  // The writes run on other threads. Here they finish only while this thread is blocked, and the latest finishes first.
  const inFlight: string[] = [];
  let written = "";
  using _wait = spyOn(Atomics, "wait").mockImplementation(() => {
    written += inFlight.splice(0).reverse().join("");
    return "timed-out";
  });
  const queue = new LogBuffer(new ManualClock(), () => {});
  const log = queue.to({ write: (bytes) => new Promise(() => inFlight.push(utf8Decoder.decode(bytes))) });
  for (const line of ["a\n", "b\n", "c\n"]) log.write(line);
  queue.writeLast();
  expect(written).toBe("a\nb\nc\n");
});

test("writeLast writes the queued lines of a process that exits immediately", async () => {
  const from = (path: string) => JSON.stringify(join(import.meta.dir, "../../../src", path));
  const script = `
    const { LogBuffer } = await import(${from("cli/framework/log-buffer.ts")});
    const { standardOutput } = await import(${from("cli/framework/standard-streams.ts")});
    const { systemClock } = await import(${from("lib/clock.ts")});
    const queue = new LogBuffer(systemClock, () => {});
    const log = queue.to(standardOutput(1, systemClock));
    // This write never ends, so the lines after it stay queued.
    queue.to({ write: () => new Promise(() => {}) }).write("stalled");
    for (const line of ["a", "b", "c"]) log.write(line + "\\n");
    queue.writeLast();
    process.exit(1);`;
  const child = Bun.spawn([process.execPath, "-e", script], { stdio: ["ignore", "pipe", "inherit"] });
  expect(await child.stdout.text()).toBe("a\nb\nc\n");
  expect(await child.exited).toBe(1);
});

test("flushing at exit times out if the reader is stalled", async () => {
  const { clock, reader, queue, log } = setUp();
  reader.stall = new Promise(() => {});
  log.write("a\n");
  let isOver = false;
  const end = queue.whenWritten().then(() => {
    isOver = true;
  });
  await clock.advance(LOG_BUFFER_FLUSH_MS - 1);
  expect(isOver).toBe(false);
  await clock.advance(1);
  await settled(end);
});
