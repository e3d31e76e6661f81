import { expect, test } from "bun:test";
import { AppendAcks } from "../../../src/cli/append/acks.ts";
import { AppendHints } from "../../../src/cli/append/hints.ts";
import { CLI_LINE_BYTES_MAX } from "../../../src/cli/append/input-lines.ts";
import { AppendRun, AppendStopped } from "../../../src/cli/append/run.ts";
import type { LineProducer, LineTarget } from "../../../src/cli/connection/stream-client.ts";
import { FlagValues } from "../../../src/cli/framework/flag-values.ts";
import type { DataInput } from "../../../src/cli/framework/program-process.ts";
import { StreamError } from "../../../src/client/core/errors/stream-error.ts";
import { utf8Encoder } from "../../../src/lib/bytes.ts";
import { FakeProcess } from "../fake-process.ts";

/** Input that the test feeds by hand. */
class FakeInput implements DataInput {
  readonly isTerminal = false;
  readonly sizeBytes = null;
  readonly #chunks: Uint8Array[] = [];
  #isEnded = false;
  #failure: Error | null = null;
  #wake = () => {};
  reads = 0;

  give(...texts: (string | Uint8Array)[]): this {
    for (const text of texts) this.#chunks.push(typeof text === "string" ? utf8Encoder.encode(text) : text);
    this.#wake();
    return this;
  }

  end(): this {
    this.#isEnded = true;
    this.#wake();
    return this;
  }

  break(error: Error): void {
    this.#failure = error;
    this.#wake();
  }

  async read(buffer: Uint8Array): Promise<number> {
    this.reads += 1;
    while (this.#chunks.length === 0 && !this.#isEnded && this.#failure === null) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    if (this.#chunks.length === 0 && this.#failure !== null) throw this.#failure;
    const chunk = this.#chunks.shift() ?? new Uint8Array(0);
    buffer.set(chunk);
    return chunk.length;
  }
}

/** A producer whose records the test makes durable, or fails, by hand. */
class FakeProducer implements LineProducer {
  readonly lines: string[] = [];
  hasCapacity = true;
  failure: Error | null = null;
  readonly #acks: AppendAcks;
  #settled = 0;
  #flushers: { resolve: () => void; reject: (reason: unknown) => void }[] = [];

  constructor(acks: AppendAcks) {
    this.#acks = acks;
  }

  async write(line: Uint8Array): Promise<void> {
    if (this.failure !== null) throw this.failure;
    this.lines.push(Buffer.from(line).toString());
    if (!this.hasCapacity) await this.flush();
  }

  settle(): void {
    const count = this.lines.length - this.#settled;
    if (count > 0) this.#acks.recordAck({ count, start: this.#settled, next: String(this.lines.length) });
    this.#settled = this.lines.length;
    for (const { resolve } of this.#flushers.splice(0)) resolve();
  }

  fail(error: Error): void {
    this.failure = error;
    for (const { reject } of this.#flushers.splice(0)) reject(error);
  }

  flush(): Promise<void> {
    return new Promise((resolve, reject) => this.#flushers.push({ resolve, reject }));
  }

  async close(): Promise<void> {
    if (this.failure !== null) throw this.failure;
    this.settle();
  }
}

const DEFAULTS = { hints: new AppendHints("/s", new FlagValues(new Map(), {})), encoding: null, fromLine: 1, key: { fixed: null } };

function start(allowsEmptyRecords = true, isJson = false) {
  const self = new FakeProcess();
  const acks = new AppendAcks(self, 1000);
  const input = new FakeInput();
  const producer = new FakeProducer(acks);
  let opened = 0;
  const run = new AppendRun({
    input,
    ...DEFAULTS,
    allowsEmptyRecords,
    acks,
    open: async () => {
      opened += 1;
      return { producer, isJson };
    },
  });
  return { input, producer, run, acks, openedCount: () => opened };
}

test("an interrupt while opening the stream on an unresponsive server ends the run immediately", async () => {
  const acks = new AppendAcks(new FakeProcess(), 1);
  const opening = Promise.withResolvers<void>();
  const open = () => {
    opening.resolve();
    return new Promise<LineTarget>(() => {});
  };
  const run = new AppendRun({ input: new FakeInput().give("a\n"), ...DEFAULTS, allowsEmptyRecords: true, acks, open });
  const running = run.run();
  await opening.promise;
  run.interrupt();
  const { isInterrupted, message } = await stopped(running);
  expect([isInterrupted, message]).toEqual([true, "interrupted; no line is durable"]);
});

const turn = () => new Promise((resolve) => setImmediate(resolve));

async function stopped(running: Promise<void>): Promise<AppendStopped> {
  const error = await running.then(
    () => null,
    (reason: unknown) => reason,
  );
  if (!(error instanceof AppendStopped)) throw new Error(`it did not stop as expected: ${error}`);
  return error;
}

test("lines read before an input error become durable", async () => {
  const { run, input, producer, acks } = start();
  const running = run.run();
  input.give("a\nb\n");
  await turn();
  input.break(new Error("failed to read the input: EIO"));
  const { message, isInterrupted } = await stopped(running);
  expect([producer.lines, acks.count, isInterrupted]).toEqual([["a", "b"], 2, false]);
  expect(message).toStartWith("failed to read the input: EIO; 2 lines are durable; to resume");
});

test("empty input sends no request", async () => {
  const { run, input, openedCount } = start();
  input.end();
  await run.run();
  expect(openedCount()).toBe(0);
});

test("lines are written as they arrive, and reading pauses while the queue is full", async () => {
  const { run, input, producer } = start();
  const running = run.run();
  input.give("a\nb");
  await turn();
  expect(producer.lines).toEqual(["a"]);
  producer.hasCapacity = false;
  input.give("\nc\n", "d\n");
  await turn();
  // `b` waits for queue space, which blocks everything after it.
  expect([producer.lines, input.reads]).toEqual([["a", "b"], 2]);
  void running;
});

test("an invalid line ends the run once the lines before it are durable", async () => {
  const cases: [(string | Uint8Array)[], boolean, string][] = [
    [
      ["a\nb\n", new Uint8Array([0x63, 0xff, 0x0a]), "d\n"],
      true,
      "line 3 is not UTF-8; 2 lines are durable; if the input has another encoding, add --encoding with its name, such as windows-1252; otherwise correct it; then resume with: pico append /s --from-line 3 < FILE",
    ],
    [
      ["a\n\nb\n"],
      false,
      "line 2 is empty: Durable Streams has no empty records; 1 line is durable; correct it and resume there, or skip it with: pico append /s --from-line 3 < FILE",
    ],
    [
      ["a\0b\0"],
      true,
      "line 1 has a NUL byte; no line is durable; if the input is UTF-16 from Windows, add --encoding utf-16le; if it is UTF-8 with NUL bytes, add --encoding utf-8; then resume with: pico append /s < FILE",
    ],
  ];
  for (const [chunks, allowsEmptyRecords, message] of cases) {
    const { run, input } = start(allowsEmptyRecords);
    input.give(...chunks).end();
    expect((await stopped(run.run())).message).toBe(message);
  }
});

test("a line longer than the largest record is rejected before it ends", async () => {
  const { run, input } = start();
  input.give("a\n");
  const chunk = new Uint8Array(256 * 1024).fill(0x78);
  input.give(...Array.from({ length: CLI_LINE_BYTES_MAX / chunk.length + 1 }, () => chunk));
  expect((await stopped(run.run())).message).toMatch(
    /^line 2 is longer than 33554432 bytes, the largest record \(.* as a payload\); 1 line is durable/,
  );
});

test("a producer failure ends the run while the input is idle, and the message says what is durable", async () => {
  const closed = new StreamError("closed", "it is closed", { status: 409, wireCode: "closed", facts: { tail: 9 } });
  const lost = new StreamError("transport", "no response", { isOutcomeUnknown: true, facts: { attempts: 3 } });
  for (const [error, message] of [
    [closed, "closed (409): it is closed [next=9]; 1 line is durable"],
    [
      new StreamError("bad_request", "starts at 0", { status: 400, facts: { expectedSeq: 0, receivedSeq: 1 } }),
      "bad_request (400): starts at 0; the stream was deleted or recreated during the run, along with 1 line",
    ],
    [
      new StreamError("bad_request", "no JSON", { status: 400 }),
      "bad_request (400): no JSON; 1 line is durable; to resume: pico append /s --from-line 2 < FILE",
    ],
    [
      new StreamError("unavailable", "later", { status: 503 }),
      "unavailable (503): later; 1 line is durable; to resume: pico append /s --from-line 2 < FILE",
    ],
    [
      lost,
      "transport: no response (3 attempts); 1 line is durable, and more may be: pico read /s --from 1 shows them; to resume: pico append /s --from-line 2 < FILE",
    ],
  ] as const) {
    const { run, input, producer } = start();
    const ended = stopped(run.run());
    input.give("a\n");
    await turn();
    producer.settle();
    input.give("b\n");
    await turn();
    producer.fail(error);
    const stop = await ended;
    expect([stop.message, stop.isInterrupted]).toEqual([message, false]);
  }
});

test("if lines became durable out of order, the run resumes at the first missing one and warns of duplicates", async () => {
  for (const [isOutcomeUnknown, more] of [
    [false, ""],
    [true, ", and more may be"],
  ] as const) {
    const { run, input, producer, acks } = start();
    Object.assign(producer, { durableCount: () => 1 });
    const ended = stopped(run.run());
    input.give("a\nb\nc\nd\n");
    await turn();
    acks.recordAck({ count: 2, segment: 3, start: 0, next: "2" });
    producer.fail(new StreamError("unavailable", "later", { isOutcomeUnknown }));
    const resume = "to resume, which appends those again: pico append /s --from-line 2 < FILE";
    expect((await ended).message).toBe(`unavailable: later; 1 line is durable, and 1 later line with other keys${more}; ${resume}`);
  }
});

test("a second interrupt while the server is down still counts as an interrupt", async () => {
  const { run, input, producer } = start();
  producer.hasCapacity = false;
  const ended = stopped(run.run());
  input.give("a\nb\n");
  await turn();
  run.interrupt();
  producer.fail(new Error("interrupted again"));
  const { message, isInterrupted } = await ended;
  expect([message, isInterrupted]).toEqual(["interrupted again; no line is durable, and more may be: pico read /s shows them", true]);
});

test("an interrupt stops reading, and the lines already read become durable", async () => {
  const { run, input, producer } = start();
  const ended = stopped(run.run());
  input.give("a\nb\nunfinished");
  await turn();
  run.interrupt();
  const { message, isInterrupted } = await ended;
  expect([message, isInterrupted]).toEqual(["interrupted; 2 lines are durable; to resume: pico append /s --from-line 3 < FILE", true]);
  expect(producer.lines).toEqual(["a", "b"]);
});

test("an interrupt while the queue is full drops no line of the current chunk", async () => {
  const { run, input, producer } = start();
  producer.hasCapacity = false;
  const ended = stopped(run.run());
  input.give("a\nb\nc\n", "d\n");
  await turn();
  run.interrupt();
  producer.hasCapacity = true;
  producer.settle();
  const { message } = await ended;
  expect([producer.lines, message]).toEqual([
    ["a", "b", "c"],
    "interrupted; 3 lines are durable; to resume: pico append /s --from-line 4 < FILE",
  ]);
});

test("on a JSON stream, an outage resumes on the line after the last durable value", async () => {
  const { run, input, producer } = start(true, true);
  const ended = stopped(run.run());
  input.give("\n[\n1\n]\n\n2\n");
  await turn();
  producer.settle();
  input.give("[\n3\n]\n[\n");
  await turn();
  producer.fail(new StreamError("unavailable", "later", { status: 503 }));
  expect((await ended).message).toEndWith("2 values are durable; to resume: pico append /s --from-line 7 < FILE");
});

test("hints repeat the flags of the run, but not its token", () => {
  const given = { "--batch": "50", "--encoding": "utf-16le", "--protocol": "ds", "--token": "secret" };
  const flags = new Map(Object.entries(given).map(([flag, text]) => [flag, [text]]));
  const hints = new AppendHints("a b", new FlagValues(flags, { PICO_ENDPOINT: "http://[::1]:1" }));
  const server = "--protocol ds --endpoint 'http://[::1]:1' --token TOKEN";
  expect(hints.read("7")).toBe(`pico read '/a b' --from 7 ${server}`);
  expect(hints.resume(3)).toBe(`pico append '/a b' --from-line 3 --encoding utf-16le --batch 50 ${server} < FILE`);
});
