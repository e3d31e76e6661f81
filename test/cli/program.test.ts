import { expect, test } from "bun:test";
import type { Environment } from "../../src/cli/framework/flag-values.ts";
import { OutputClosed, type ProgramProcess } from "../../src/cli/framework/program-process.ts";
import { runProgram } from "../../src/cli/program.ts";
import { utf8Decoder } from "../../src/lib/bytes.ts";
import type { Timer } from "../../src/lib/clock.ts";
import { PicoError } from "../../src/lib/errors.ts";
import type { Settings } from "../../src/node/config/settings.ts";
import type { RunningNode, StartNode } from "../../src/node/node.ts";
import { SeededRandom } from "../support/seeded-random.ts";

/** Resolves after all pending callbacks have run. */
const turnOfTheLoop = () => new Promise((resolve) => setImmediate(resolve));
const never = new Promise<never>(() => {});
const addresses = {
  pico: "127.0.0.1:4437",
  durableStreams: "127.0.0.1:4438",
  admin: "127.0.0.1:9090",
  kafka: "127.0.0.1:9092",
  kafkaAdvertised: "kafka.example.com:9092",
};

function nodeThat(overrides: Partial<RunningNode> = {}): RunningNode {
  return { addresses, stop: async () => {}, stopped: never, reloadTls: async () => {}, ...overrides };
}

/** A process whose signals, clock and streams the test controls. */
class FakeProcess implements ProgramProcess {
  readonly printed: string[] = [];
  errorText = "";
  readonly exits: number[] = [];
  readonly started: Settings[] = [];
  monotonicNowMs = 0;
  readonly timers: { readonly dueMs: number; readonly run: () => void; isCancelled: boolean }[] = [];
  readonly #startRequest = Promise.withResolvers<void>();
  #listener: (signal: string) => void = () => {};
  readonly workingDirectory = "/home/me";
  readonly isErrorsTerminal = false;
  readonly isOutputTerminal = false;
  readonly random = new SeededRandom(1);
  readonly input = { isTerminal: false, sizeBytes: 0, read: async () => 0 };
  readonly errors = { write: (text: string) => this.addError(text) };
  readonly output = { write: async (bytes: Uint8Array) => void this.printed.push(utf8Decoder.decode(bytes)) };
  readonly startNode: StartNode;
  readonly environment: Environment;

  constructor(start: StartNode, environment: Environment = {}) {
    this.environment = environment;
    this.startNode = (settings, log, stopping) => {
      this.started.push(settings);
      this.#startRequest.resolve();
      return start(settings, log, stopping);
    };
  }

  /** The program may load modules first, which takes any number of turns. */
  async whenStartIsRequested(): Promise<void> {
    await this.#startRequest.promise;
    await turnOfTheLoop();
  }

  readonly clock = {
    nowMs: () => 0,
    monotonicMs: () => this.monotonicNowMs,
    schedule: (delayMs: number, run: () => void): Timer => {
      const timer = { dueMs: this.monotonicNowMs + delayMs, run, isCancelled: false };
      this.timers.push(timer);
      return {
        cancel() {
          timer.isCancelled = true;
        },
      };
    },
    soon: (run: () => void) => this.clock.schedule(0, run),
  };

  addError(text: string): void {
    this.errorText += text;
  }

  print(line: string): void {
    this.printed.push(line);
  }
  onStopSignal(listener: (signal: string) => void): void {
    this.#listener = listener;
  }
  exitImmediately(exitCode: number): void {
    this.exits.push(exitCode);
  }
  signal(name: string): void {
    this.#listener(name);
  }
}

test("serve prints its addresses, and a signal stops it with exit code 0", async () => {
  const reasons: string[] = [];
  const self = new FakeProcess(async () => nodeThat({ stop: async (reason) => void reasons.push(reason) }));
  const ended = runProgram(["serve"], self);
  await self.whenStartIsRequested();
  expect(self.printed).toEqual([
    "serving on http://127.0.0.1:4437 (advertised http://127.0.0.1:4437)",
    "durable streams on http://127.0.0.1:4438 (advertised http://127.0.0.1:4438)",
    "admin on http://127.0.0.1:9090",
    "kafka on 127.0.0.1:9092 (advertised kafka.example.com:9092)",
  ]);
  self.signal("SIGTERM");
  expect(await ended).toBe(0);
  expect(self.printed.at(-1)).toBe("shutting down");
  expect(reasons).toEqual(["SIGTERM"]);
  expect(self.errorText).toBe("");
});

test("a locked write-ahead log suggests --data-dir and --wal", async () => {
  const path = "/home/me/data/wal/~lock";
  const self = new FakeProcess(async () => {
    throw new PicoError("locked", `process 7 holds ${path}`, { path, holder: 7 });
  });
  expect(await runProgram(["serve"], self)).toBe(1);
  expect(self.errorText).toMatch(/process 7 .*--data-dir.*--wal/);
});

test("a storage failure at startup suggests pico doctor", async () => {
  const self = new FakeProcess(async () => {
    throw new PicoError("storage_failed", "lock failed at /proc/wal: ENOENT");
  });
  expect(await runProgram(["serve"], self)).toBe(1);
  expect(self.errorText).toMatch(/ENOENT; run pico doctor /);
});

test("advertised addresses are printed as given, and disabled listeners are omitted", async () => {
  const self = new FakeProcess(async () =>
    nodeThat({ addresses: { pico: null, durableStreams: "127.0.0.1:4437", admin: null, kafka: null, kafkaAdvertised: null } }),
  );
  const ended = runProgram(["--protocol", "ds", "serve", "--http-address=https://ds.example.com", "--no-admin"], self);
  await self.whenStartIsRequested();
  expect(self.printed).toEqual(["serving on http://127.0.0.1:4437 (advertised https://ds.example.com)"]);
  self.signal("SIGINT");
  expect(await ended).toBe(0);
});

test("duplicate signals within 100 ms are ignored, and a later one exits immediately", async () => {
  const self = new FakeProcess(async () => nodeThat({ stop: () => never }));
  void runProgram(["serve"], self);
  await self.whenStartIsRequested();
  self.signal("SIGINT");
  self.monotonicNowMs = 100;
  self.signal("SIGINT");
  expect(self.exits).toEqual([]);
  self.monotonicNowMs = 101;
  self.signal("SIGTERM");
  expect(self.exits).toEqual([130]);
});

test("a signal during startup sets the stop timeout, and stops the node once it is up", async () => {
  let finishStart = (_: RunningNode): void => {};
  const self = new FakeProcess(() => new Promise((resolve) => (finishStart = resolve)));
  const ended = runProgram(["serve", "--stop-timeout-sec", "7"], self);
  await self.whenStartIsRequested();
  self.signal("SIGTERM");
  await turnOfTheLoop();
  expect(self.timers.map((timer) => timer.dueMs)).toEqual([7000]);
  finishStart(nodeThat());
  expect(await ended).toBe(0);
  expect(self.timers[0]?.isCancelled).toBe(true);
  expect(self.printed).toEqual(["shutting down"]);
});

test.each([
  ["is logged and ignored by a service", false],
  ["keeps its default on a terminal", true],
])("without TLS, SIGHUP %s", async (_outcome, hasTerminal) => {
  const listeners: (() => void)[] = [];
  const self = Object.assign(new FakeProcess(async () => nodeThat()), {
    onReloadSignal: (listener: () => void) => void listeners.push(listener),
    hasControllingTerminal: () => hasTerminal,
  });
  const ended = runProgram(["serve"], self);
  await self.whenStartIsRequested();
  for (const listener of listeners) listener();
  expect([listeners.length, self.errorText.includes("ignoring SIGHUP")]).toEqual(hasTerminal ? [0, false] : [1, true]);
  self.signal("SIGTERM");
  expect(await ended).toBe(0);
});

test("a signal during startup aborts it", async () => {
  const self = new FakeProcess(
    (_settings, _log, stopping) => new Promise((_, reject) => stopping.addEventListener("abort", () => reject(new Error("cut short")))),
  );
  const ended = runProgram(["serve"], self);
  await self.whenStartIsRequested();
  self.signal("SIGTERM");
  expect(await ended).toBe(0);
  expect(self.printed).toEqual(["shutting down"]);
});

test("a failure to start, run or stop exits with 1 and prints one line", async () => {
  const failure = new PicoError("locked", "directory /d is locked\nby process 1");
  const failing: readonly StartNode[] = [
    async () => {
      throw failure;
    },
    async () => nodeThat({ stopped: Promise.resolve({ error: failure }) }),
  ];
  for (const start of failing) {
    const self = new FakeProcess(start);
    expect(await runProgram(["serve"], self)).toBe(1);
    expect(self.errorText).toBe("pico: directory /d is locked by process 1\n");
  }
  const stuck = new FakeProcess(async () => nodeThat({ stop: () => Promise.reject(failure) }));
  const ended = runProgram(["serve"], stuck);
  await stuck.whenStartIsRequested();
  stuck.signal("SIGTERM");
  expect(await ended).toBe(1);
});

test("an invalid command line prints one line, exits with 2 and starts nothing", async () => {
  const wrong = [
    ["serve", "--slots", "-1"],
    ["serve", "--kafka-listen=9092"],
    ["serve", "--auth", "optional"],
    ["serve", "--routing", "sideways"],
    ["serve", "--node-id"],
    ["serve", "--node-id", "abc"],
    ["serve", "--node-id="],
    ["serve", "--lissten", "127.0.0.1:1"],
    ["serve", "extra"],
    ["--protocol", "kafka", "serve"],
    ["launch"],
  ];
  for (const words of wrong) {
    const self = new FakeProcess(async () => nodeThat());
    expect([words, await runProgram(words, self)]).toEqual([words, 2]);
    expect(self.errorText).toMatch(/^pico: .+\n$/);
    expect(self.started).toEqual([]);
  }
});

test("an unusable location or address is a startup failure, with exit code 1", async () => {
  for (const words of [["--meta-url", "mysql://h"], ["--storage", "x"], ["--wal=1@s3://b"], ["--listen", "0.0.0.0:1"]]) {
    const self = new FakeProcess(async () => nodeThat());
    expect([words, await runProgram(["serve", ...words], self)]).toEqual([words, 1]);
    expect(self.errorText).toMatch(/^pico: .+\n$/);
    expect(self.started).toEqual([]);
  }
});

test("a flag value may start with a dash, and global flags work before or after the command", async () => {
  for (const words of [
    ["--protocol", "ds", "serve", "--storage", "-2@mem://d"],
    ["serve", "--storage=-2@mem://d", "--protocol=ds"],
    ["--protocol", "pico", "serve", "--storage", "-2@mem://d", "--protocol", "ds"],
  ]) {
    const self = new FakeProcess(async () => nodeThat({ stopped: Promise.resolve({ error: new Error("enough") }) }), {
      PICO_PROTOCOL: "pico",
    });
    await runProgram(words, self);
    expect(self.started[0]).toMatchObject({ storage: { kind: "memory", id: -2 }, pico: null });
  }
});

test("help and version go to stdout with exit code 0, and a missing command exits with 2", async () => {
  const version = new FakeProcess(async () => nodeThat());
  expect(await runProgram(["--version"], version)).toBe(0);
  expect(version.printed.join()).toMatch(/^pico \d+\.\d+\.\d+ \(.+\)\n$/);
  const help = new FakeProcess(async () => nodeThat());
  expect(await runProgram(["serve", "--help"], help)).toBe(0);
  expect(help.printed.join()).toContain("PICO_WAL_UPLOAD_INTERVAL_MS");
  const none = new FakeProcess(async () => nodeThat());
  expect(await runProgram([], none)).toBe(2);
  expect(none.printed).toEqual([]);
});

test("a write error while printing help exits with 1, and a closed pipe with 0", async () => {
  for (const words of [["--help"], ["help", "serve"], ["admin", "nodes", "--help"], ["--version"], ["completion", "bash"]]) {
    const full = new FakeProcess(() => never);
    full.output.write = async () => {
      throw new Error("failed to write the output: ENOSPC");
    };
    expect([words, await runProgram(words, full), full.errorText]).toEqual([words, 1, "pico: failed to write the output: ENOSPC\n"]);
    const closed = new FakeProcess(() => never);
    closed.output.write = async () => {
      throw new OutputClosed("the output was closed");
    };
    expect([words, await runProgram(words, closed), closed.errorText]).toEqual([words, 0, ""]);
  }
});

test("the log goes to stderr with the requested format and level", async () => {
  const self = new FakeProcess(async (_, log) => {
    log.debug("hidden");
    log.warn("seen");
    throw new PicoError("internal", "enough");
  });
  await runProgram(["serve", "--log-level", "warn", "--log-format", "json"], self);
  const [line = "", last] = self.errorText.split("\n");
  expect(JSON.parse(line)).toMatchObject({ level: "warn", message: "seen" });
  expect(last).toBe("pico: enough");
});
