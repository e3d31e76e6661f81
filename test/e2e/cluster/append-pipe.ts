/**
 * Pipes many GiB into `pico append` while the server is killed and restarted twice:
 *
 *   bun test/e2e/cluster/append-pipe.ts [--gib N] [--batch N] [--program PATH]
 *
 * Lines are numbered and vary in length. Afterwards every line must be in the stream once, in order and intact, every
 * acknowledgement on stderr must be correct, and the command must never have read far beyond what was acknowledged. Each line is
 * regenerated from its number for the comparison, so this program keeps none in memory.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient } from "../../../src/client/index.ts";
import { MIB } from "../../../src/lib/units.ts";
import { closeSuite } from "../../support/test-report.ts";
import { EXECUTABLE, freePorts, NodeProcess, type Program } from "./node-process.ts";

const GIB = 1024 * MIB;
/** Most of the peak is garbage, which varies between runs. So it shows a leak only if the input is many times larger. */
const RESIDENT_BYTES_MAX = 200 * MIB;
const LEAK_CHECK_INPUT_BYTES_MIN = GIB;
/** About 18 MiB, for the command's queue, the pipes in both directions, and the chunk that is being written. */
const UNACKNOWLEDGED_LINES_MAX = 40_000;
const NAME = "/pipe";
/** Lines are generated in chunks of about this size. */
const CHUNK_BYTES = 1 * MIB;
const MEMORY_SAMPLE_MS = 20;
/** Long enough for a restart on a busy machine. */
const RETRY_SECONDS = 300;
/** The fractions of the input at which the server is killed. */
const KILLS_AT = [1 / 3, 2 / 3];

const { values } = parseArgs({
  options: { gib: { type: "string", default: "1" }, batch: { type: "string", default: "10000" }, program: { type: "string" } },
});

/** The text from which each line takes its content. */
const filler = Buffer.from(Array.from({ length: 8192 }, (_, index) => 33 + ((index * 7919 + (index >> 5) * 31) % 94)));

process.exit(await main(Number(values.gib) * GIB));

async function main(bytesMin: number): Promise<number> {
  const directory = mkdtempSync(join(tmpdir(), "pico-append-pipe-"));
  const program: Program = values.program === undefined ? EXECUTABLE : [values.program];
  const options = { program, ports: await freePorts(), dataDirectory: join(directory, "data"), logPath: join(directory, "log") };
  let node = await NodeProcess.start(options);
  const checks: [string, boolean][] = [];
  try {
    const url = `http://127.0.0.1:${options.ports.pico}`;
    await new PicoClient({ url }).stream(NAME).create({ contentType: "text/plain" });
    const command = new AppendCommand(program, url);
    const startedMs = performance.now();
    const kills = KILLS_AT.map((part) => part * bytesMin);
    let aheadCount = 0;
    const lines = await feed(command.child, bytesMin, async (bytes, count) => {
      aheadCount = Math.max(aheadCount, count - command.ackedCount);
      if (bytes < (kills[0] ?? Number.POSITIVE_INFINITY)) return;
      kills.shift();
      console.log(`killing the server after ${(bytes / GIB).toFixed(2)} GiB of input, ${command.ackedCount} lines acknowledged`);
      await node.kill();
      node = new NodeProcess(options);
    });
    const exitCode = await command.exited;
    const seconds = (performance.now() - startedMs) / 1000;
    console.log(
      `${lines.count} lines, ${(lines.bytes / GIB).toFixed(2)} GiB in ${seconds.toFixed(1)} s: ${(lines.bytes / MIB / seconds).toFixed(1)} MiB/s`,
    );
    console.log(`peak memory of pico append: ${(command.peakBytes / MIB).toFixed(1)} MiB (${command.samples} samples)`);
    checks.push(
      [`exit code ${exitCode} is 0: ${command.lastMessage}`, exitCode === 0],
      [`the server was killed ${KILLS_AT.length - kills.length} times`, kills.length === 0],
      [`${command.ackedCount} of ${lines.count} lines were acknowledged`, command.ackedCount === lines.count],
      [`acknowledgements are in order: ${command.wrongAck ?? "yes"}`, command.wrongAck === null],
      [`at most ${aheadCount} lines were unacknowledged, also during the outages`, aheadCount <= UNACKNOWLEDGED_LINES_MAX],
      await checkStream(url, lines.count),
    );
    if (bytesMin >= LEAK_CHECK_INPUT_BYTES_MIN) {
      checks.push([`memory stays below ${RESIDENT_BYTES_MAX / MIB} MiB`, command.samples > 0 && command.peakBytes < RESIDENT_BYTES_MAX]);
    }
  } finally {
    await node.kill();
    rmSync(directory, { recursive: true, force: true });
  }
  for (const [what, isTrue] of checks) console.log(`${isTrue ? "ok" : "FAILED"}  ${what}`);
  const failed = checks.filter(([, isTrue]) => !isTrue).length;
  return closeSuite(checks.length - failed, failed);
}

/** A `pico append` process. Tracks its acknowledgements and peak memory. */
class AppendCommand {
  readonly child: ChildProcess;
  readonly exited: Promise<number | null>;
  ackedCount = 0;
  /** The first acknowledgement that overlaps the previous one. */
  wrongAck: string | null = null;
  peakBytes = 0;
  samples = 0;
  lastMessage = "";
  #unfinished = "";

  constructor(program: Program, url: string) {
    const [file = "", ...args] = program;
    const flags = ["append", NAME, "--endpoint", url, "--batch", values.batch, "--retry-sec", String(RETRY_SECONDS)];
    this.child = spawn(file, [...args, ...flags], { cwd: "/", env: {}, stdio: ["pipe", "inherit", "pipe"] });
    this.child.stderr?.on("data", (chunk: Buffer) => this.#parseErrors(chunk.toString("utf8")));
    const timer = setInterval(() => this.#sample(), MEMORY_SAMPLE_MS);
    this.exited = new Promise((resolve) => {
      this.child.once("close", (code) => {
        clearInterval(timer);
        resolve(code);
      });
    });
  }

  #parseErrors(text: string): void {
    const lines = (this.#unfinished + text).split("\n");
    this.#unfinished = lines.pop() ?? "";
    for (const line of lines) {
      const [, start, next] = /^start=(\d+) next=(\d+)$/.exec(line) ?? [];
      if (start !== undefined) {
        // A deduplicated retry reports no offsets, so gaps are allowed; overlaps are not.
        if (Number(start) < this.ackedCount) this.wrongAck ??= line;
        this.ackedCount = Number(next);
      } else if (line !== "start=- next=-") {
        this.lastMessage = line;
        console.log(`pico append: ${line}`);
      }
    }
  }

  /** Reads the peak resident memory that the kernel has recorded. */
  #sample(): void {
    try {
      const kib = /^VmHWM:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${this.child.pid}/status`, "utf8"))?.[1];
      if (kib === undefined) return;
      this.peakBytes = Math.max(this.peakBytes, Number(kib) * 1024);
      this.samples += 1;
    } catch {
      // The process has exited.
    }
  }
}

/** Writes at least `bytesMin` bytes of lines, with backpressure. Calls `onChunk` with the bytes and lines so far. */
async function feed(
  child: ChildProcess,
  bytesMin: number,
  onChunk: (bytes: number, count: number) => Promise<void>,
): Promise<{ count: number; bytes: number }> {
  const input = child.stdin;
  if (input === null) throw new Error("the command has no input");
  let isBroken = false;
  let wake = () => {};
  input.on("drain", () => wake());
  input.on("error", () => {});
  // Also wake up if the command exits without reading more.
  child.once("close", () => {
    isBroken = true;
    wake();
  });
  let count = 0;
  let bytes = 0;
  while (bytes < bytesMin && !isBroken) {
    const chunk = Buffer.allocUnsafe(CHUNK_BYTES + filler.length + 32);
    let size = 0;
    while (size < CHUNK_BYTES) {
      size += writeLine(chunk, size, count);
      chunk[size++] = 0x0a;
      count += 1;
    }
    bytes += size;
    const drained = new Promise<void>((resolve) => {
      wake = resolve;
    });
    if (!input.write(chunk.subarray(0, size))) await drained;
    await onChunk(bytes, count);
  }
  input.end();
  return { count, bytes };
}

/** Writes line `number` without its line feed and returns its length. Most lines are short; some are several kilobytes. */
function writeLine(target: Buffer, at: number, number: number): number {
  const head = target.write(`${number} `, at);
  const length = number % 16 === 0 ? (number * 2_654_435) % 6000 : (number * 40_503) % 600;
  return head + filler.copy(target, at + head, number % 1024, (number % 1024) + length);
}

async function checkStream(url: string, count: number): Promise<[string, boolean]> {
  const startedMs = performance.now();
  const expected = Buffer.alloc(filler.length + 32);
  const stream = new PicoClient({ url }).stream(NAME);
  let seq = 0;
  let bytes = 0;
  for await (const { records } of stream.follow({ live: "off", bytesMax: 4 * MIB })) {
    for (const { body } of records) {
      const size = writeLine(expected, 0, seq);
      if (body === null || expected.compare(body, 0, body.length, 0, size) !== 0) return [`record ${seq} is line ${seq}`, false];
      seq += 1;
      bytes += size;
    }
  }
  const seconds = (performance.now() - startedMs) / 1000;
  console.log(`read back ${seq} records, ${(bytes / GIB).toFixed(2)} GiB in ${seconds.toFixed(1)} s`);
  return [`each of ${count} lines is there once and in order (${seq})`, seq === count];
}
