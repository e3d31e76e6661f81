import { expect, test } from "bun:test";
import { AppendAcks } from "../../../src/cli/append/acks.ts";
import { AppendHints } from "../../../src/cli/append/hints.ts";
import { CLI_LINE_BYTES_MAX } from "../../../src/cli/append/limits.ts";
import { AppendRun, AppendStopped } from "../../../src/cli/append/run.ts";
import type { LineProducer, LineTarget } from "../../../src/cli/connection/stream-client.ts";
import { FlagValues } from "../../../src/cli/framework/flag-values.ts";
import type { DataInput } from "../../../src/cli/framework/program-process.ts";
import { StreamError } from "../../../src/client/core/stream-error.ts";
import { utf8Encoder } from "../../../src/lib/bytes.ts";
import { FakeProcess } from "../fake-process.ts";

/** Input that comes when the test says so. */
class GivenInput implements DataInput {
  readonly isTerminal = false;
  readonly sizeBytes = null;
  readonly #pieces: Uint8Array[] = [];
  #isEnded = false;
  #failure: Error | null = null;
  #wake = () => {};
  reads = 0;

  give(...texts: (string | Uint8Array)[]): this {
    for (const text of texts) this.#pieces.push(typeof text === "string" ? utf8Encoder.encode(text) : text);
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
    while (this.#pieces.length === 0 && !this.#isEnded && this.#failure === null) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    if (this.#pieces.length === 0 && this.#failure !== null) throw this.#failure;
    const piece = this.#pieces.shift() ?? new Uint8Array(0);
    buffer.set(piece);
    return piece.length;
  }
}

/** A producer whose records become durable, or fail, when the test says so. */
class GivenProducer implements LineProducer {
  readonly lines: string[] = [];
  hasRoom = true;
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
    if (!this.hasRoom) await this.flush();
  }

  settle(): void {
    const count = this.lines.length - this.#settled;
    if (count > 0) this.#acks.wasTaken({ count, start: this.#settled, next: String(this.lines.length) });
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

const DEFAULTS = { hints: new AppendHints("/s", new FlagValues(new Map(), {})), encoding: null, fromLine: 1 };

function start(allowsEmptyRecords = true, isJson = false) {
  const self = new FakeProcess();
  const acks = new AppendAcks(self, 1000);
  const input = new GivenInput();
  const producer = new GivenProducer(acks);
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

test("an interrupt while a silent server is looked for ends the run at once", async () => {
  const acks = new AppendAcks(new FakeProcess(), 1);
  const opening = Promise.withResolvers<void>();
  const open = () => {
    opening.resolve();
    return new Promise<LineTarget>(() => {});
  };
  const run = new AppendRun({ input: new GivenInput().give("a\n"), ...DEFAULTS, allowsEmptyRecords: true, acks, open });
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

test("what came before an input that breaks becomes durable", async () => {
  const { run, input, producer, acks } = start();
  const running = run.run();
  input.give("a\nb\n");
  await turn();
  input.break(new Error("the input cannot be read: EIO"));
  const { message, isInterrupted } = await stopped(running);
  expect([producer.lines, acks.count, isInterrupted]).toEqual([["a", "b"], 2, false]);
  expect(message).toStartWith("the input cannot be read: EIO; 2 lines are durable; to resume");
});

test("an empty input asks no server", async () => {
  const { run, input, openedCount } = start();
  input.end();
  await run.run();
  expect(openedCount()).toBe(0);
});

test("lines are handed over as they come, and no more is read while there is no room", async () => {
  const { run, input, producer } = start();
  const running = run.run();
  input.give("a\nb");
  await turn();
  expect(producer.lines).toEqual(["a"]);
  producer.hasRoom = false;
  input.give("\nc\n", "d\n");
  await turn();
  // `b` waits for room, and with it everything behind.
  expect([producer.lines, input.reads]).toEqual([["a", "b"], 2]);
  void running;
});

test("a line that cannot be a record ends the run behind the lines before it", async () => {
  const cases: [(string | Uint8Array)[], boolean, string][] = [
    [
      ["a\nb\n", new Uint8Array([0x63, 0xff, 0x0a]), "d\n"],
      true,
      'line 3 is not UTF-8: in Windows-1252 (Latin-1) it reads "cÿ"; 2 lines are durable; to read it in that encoding: pico append /s --from-line 3 --encoding windows-1252 < FILE',
    ],
    [
      ["a\n\nb\n"],
      false,
      "line 2 is empty: Durable Streams has no empty records; 1 line is durable; correct it and resume there, or skip it with: pico append /s --from-line 3 < FILE",
    ],
    [
      [new Uint8Array([0xff, 0x01])],
      true,
      "line 1 is not UTF-8: it holds binary data or a broken character; no line is durable; correct it and resume there, or skip it with: pico append /s --from-line 2 < FILE",
    ],
  ];
  for (const [pieces, allowsEmptyRecords, message] of cases) {
    const { run, input } = start(allowsEmptyRecords);
    input.give(...pieces).end();
    expect((await stopped(run.run())).message).toBe(message);
  }
});

test("a line longer than a record is refused without being held", async () => {
  const { run, input } = start();
  input.give("a\n");
  const piece = new Uint8Array(256 * 1024).fill(0x78);
  input.give(...Array.from({ length: CLI_LINE_BYTES_MAX / piece.length + 1 }, () => piece));
  expect((await stopped(run.run())).message).toMatch(/^line 2 is longer than 33554432 bytes, the largest record; 1 line is durable/);
});

test("a producer that fails while the input is silent ends the run; whether lines are lost is told from how it failed", async () => {
  const closed = new StreamError("closed", "it is closed", { status: 409, wireCode: "closed", facts: { tail: 9 } });
  const lost = new StreamError("transport", "no answer", { isOutcomeUnknown: true, facts: { attempts: 3 } });
  for (const [error, message] of [
    [closed, "closed (409): it is closed [next=9]; 1 line is durable"],
    [
      new StreamError("bad_request", "starts at 0", { status: 400, facts: { expectedSeq: 0, receivedSeq: 1 } }),
      "bad_request (400): starts at 0; 1 line went with the stream, which was deleted meanwhile, or deleted and made anew",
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
      "transport: no answer (3 attempts); 1 line is durable, and more may be: pico read /s --from 1 shows them; to resume: pico append /s --from-line 2 < FILE",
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

test("an interrupt that is repeated while the server is away is one, too", async () => {
  const { run, input, producer } = start();
  producer.hasRoom = false;
  const ended = stopped(run.run());
  input.give("a\nb\n");
  await turn();
  run.interrupt();
  producer.fail(new Error("interrupted again"));
  const { message, isInterrupted } = await ended;
  expect([message, isInterrupted]).toEqual(["interrupted again; no line is durable, and more may be: pico read /s shows them", true]);
});

test("an interrupt ends the reading, and what was read becomes durable", async () => {
  const { run, input, producer } = start();
  const ended = stopped(run.run());
  input.give("a\nb\nunfinished");
  await turn();
  run.interrupt();
  const { message, isInterrupted } = await ended;
  expect([message, isInterrupted]).toEqual(["interrupted; 2 lines are durable; to resume: pico append /s --from-line 3 < FILE", true]);
  expect(producer.lines).toEqual(["a", "b"]);
});

test("an interrupt while a line waits for room drops none of the lines that were read with it", async () => {
  const { run, input, producer } = start();
  producer.hasRoom = false;
  const ended = stopped(run.run());
  input.give("a\nb\nc\n", "d\n");
  await turn();
  run.interrupt();
  producer.hasRoom = true;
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
