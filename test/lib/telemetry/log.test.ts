import { expect, spyOn, test } from "bun:test";
import fs from "node:fs";
import { PicoError } from "../../../src/lib/errors.ts";
import {
  createLogger,
  fileDescriptorDestination,
  type LogFormat,
  type Logger,
  type LogLevel,
  silentLogger,
} from "../../../src/lib/telemetry/log.ts";

const clock = {
  nowMs: () => Date.UTC(2026, 0, 2, 3, 4, 5, 678),
  monotonicMs: () => 0,
  schedule: () => ({ cancel: () => {} }),
  soon: () => {},
};

function collect(format: LogFormat, level: LogLevel = "info"): { log: Logger; lines: string[] } {
  const lines: string[] = [];
  return { log: createLogger({ format, level, clock, destination: { write: (line) => lines.push(line) } }), lines };
}

test("a JSON line has level, time, message and fields", () => {
  const { log, lines } = collect("json");
  log.info("ready", { streams: 3 });
  expect(lines.map((line) => JSON.parse(line))).toEqual([
    { level: "info", time: "2026-01-02T03:04:05.678Z", streams: 3, message: "ready" },
  ]);
  expect(lines[0]?.endsWith("}\n")).toBe(true);
});

test("a text line has time, level, message and fields", () => {
  const { log, lines } = collect("text");
  log.child({ node: 1 }).warn("slow sync", { durationMs: 12.5, path: "/data dir/wal" });
  expect(lines).toEqual(['03:04:05.678 WARN  slow sync node=1 durationMs=12.5 path="/data dir/wal"\n']);
});

test("omits lines below the level, and all lines at level silent", () => {
  const warnings = collect("json", "warn");
  warnings.log.info("no");
  warnings.log.warn("yes");
  expect(warnings.lines).toHaveLength(1);
  const silent = collect("json", "silent");
  silent.log.error("no");
  expect(silent.lines).toHaveLength(0);
});

test("logs a PicoError with its code, details and cause", () => {
  const { log, lines } = collect("json");
  log.error("upload failed", { error: new PicoError("storage_failed", "store refused", { key: "a" }, new TypeError("socket")) });
  const { error } = JSON.parse(lines[0] ?? "");
  expect(error).toMatchObject({
    code: "storage_failed",
    message: "store refused",
    facts: { key: "a" },
    cause: { name: "TypeError", message: "socket" },
  });
  expect(error.stack).toBeUndefined();
});

test("logs other errors with their stack, and handles thrown values that are not Errors", () => {
  const { log, lines } = collect("text");
  log.error("loop failed", { error: new RangeError("bad length") });
  log.error("loop failed", { error: "just text" });
  expect(lines[0]).toMatch(/^03:04:05\.678 ERROR loop failed: bad length\n\s+at /);
  expect(lines[1]).toBe("03:04:05.678 ERROR loop failed: just text\n");
});

test("control characters in a value cannot forge or hide a text line", () => {
  const { log, lines } = collect("text");
  log.info("created", { name: "/a\n03:04:05 ERROR forged\u001b[2J" });
  expect(lines).toHaveLength(1);
  expect(lines[0]).toBe('03:04:05.678 INFO  created name="/a\\n03:04:05 ERROR forged\\u001b[2J"\n');
});

test("drops only the affected line if the destination or a field's getter throws", () => {
  const lines: string[] = [];
  let isBroken = true;
  const write = (line: string) => {
    if (isBroken) throw new Error("closed pipe");
    lines.push(line);
  };
  for (const format of ["json", "text"] as const) {
    const log = createLogger({ format, level: "info", clock, destination: { write } });
    isBroken = true;
    log.error("lost");
    log.child({ node: 1 }).info("lost too");
    isBroken = false;
    const fact = {
      toJSON: () => {
        throw new Error("getter failed");
      },
    };
    log.warn("cannot be written", { fact });
    log.info("next");
  }
  expect(lines.filter((line) => line.includes("lost"))).toEqual([]);
  expect(lines.filter((line) => line.includes("next"))).toHaveLength(2);
});

test("buffers a few lines on ENOSPC and resumes when space is free", () => {
  let isFull = false;
  let written = "";
  const writes = spyOn(fs, "writeSync").mockImplementation((_file: number, data: unknown) => {
    if (isFull) throw Object.assign(new Error("no space left on device"), { code: "ENOSPC" });
    written += String(data);
    return Buffer.byteLength(String(data));
  });
  try {
    const destination = fileDescriptorDestination(2);
    const large = `${"x".repeat(2_000_000)}\n`;
    destination.write(large);
    expect(written === large).toBeTrue();
    written = "";
    isFull = true;
    for (let index = 0; index < 5000; index++) destination.write(`line ${index} ${"x".repeat(1000)}\n`);
    isFull = false;
    destination.write("next\n");
    destination.write("last\n");
    expect(written).toEndWith("next\nlast\n");
    expect(written.length).toBeLessThan(32_768);
  } finally {
    writes.mockRestore();
  }
});

test("the type checker rejects reserved field names", () => {
  // @ts-expect-error
  silentLogger.info("compacted", { level: 1 });
  // @ts-expect-error
  silentLogger.child({ message: "refused" });
});
