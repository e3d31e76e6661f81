import { expect, test } from "bun:test";
import { join } from "node:path";
import { LINE_QUEUE_LEAVE_MS, LINE_QUEUE_LENGTH_MAX, LineQueue } from "../../../src/cli/framework/log-buffer.ts";
import { utf8Decoder } from "../../../src/lib/bytes.ts";
import { ManualClock, quiet, settled } from "../../support/manual-clock.ts";

/** An output whose reader a test can stop, and whose disk it can fill. */
class Reader {
  text = "";
  writes = 0;
  isFull = false;
  stands: Promise<void> | null = null;
  async write(bytes: Uint8Array): Promise<void> {
    this.writes += 1;
    await this.stands;
    if (this.isFull) throw new Error("no space left on device");
    this.text += utf8Decoder.decode(bytes);
  }
}

function setUp() {
  const clock = new ManualClock();
  const reader = new Reader();
  const queue = new LineQueue(clock, (lines) => log.write(`lost ${lines}\n`));
  const log = queue.to(reader);
  return { clock, reader, queue, log };
}

test("lines come in order, and a reader that stands still loses what is beyond the bound, and is told how much", async () => {
  const { reader, queue, log } = setUp();
  const { promise, resolve } = Promise.withResolvers<void>();
  reader.stands = promise;
  const line = `${"x".repeat(1023)}\n`;
  const kept = LINE_QUEUE_LENGTH_MAX / line.length + 1;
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

test("a full disk loses lines, and when there is space again the log goes on and says so", async () => {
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

test("two outputs share one write at a time, in the order of the lines", async () => {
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

test("the last lines of a process that ends without its event loop come out, behind one that is being written", async () => {
  const from = (path: string) => JSON.stringify(join(import.meta.dir, "../../../src", path));
  const script = `
    const { LineQueue } = await import(${from("cli/framework/log-buffer.ts")});
    const { standardOutput } = await import(${from("cli/framework/standard-streams.ts")});
    const { systemClock } = await import(${from("lib/clock.ts")});
    const queue = new LineQueue(systemClock, () => {});
    const log = queue.to(standardOutput(1, systemClock));
    for (const line of ["a", "b", "c"]) log.write(line + "\\n");
    queue.writeLast();
    process.exit(1);`;
  const child = Bun.spawn([process.execPath, "-e", script], { stdio: ["ignore", "pipe", "inherit"] });
  expect([await child.stdout.text(), await child.exited]).toEqual(["a\nb\nc\n", 1]);
});

test("the end waits for a reader that stands still, and not for long", async () => {
  const { clock, reader, queue, log } = setUp();
  reader.stands = new Promise(() => {});
  log.write("a\n");
  let isOver = false;
  const end = queue.whenWritten().then(() => {
    isOver = true;
  });
  await clock.advance(LINE_QUEUE_LEAVE_MS - 1);
  expect(isOver).toBe(false);
  await clock.advance(1);
  await settled(end);
});
