/**
 * Collects what the nodes log during a test, for the test runner to show if the test fails. Nothing is collected unless the runner
 * has preloaded `print-node-logs.ts`.
 */
import { closeSync, fstatSync, openSync, readSync } from "node:fs";
import type { LogFields, Logger } from "../../src/lib/telemetry/log.ts";

const LINES_KEPT = 50;
const FILE_BYTES_READ_MAX = 16 * 1024;

let isCollecting = false;
let lines: string[] = [];
/** Each adds the lines that a running node has written to its file since the last call. */
const fileReaders = new Set<() => void>();

export function startCollecting(): void {
  isCollecting = true;
}

/** Returns the last lines since the previous call. */
export function takeNodeLogs(): string[] {
  for (const read of fileReaders) read();
  const taken = lines;
  lines = [];
  return taken;
}

export function collectText(text: string): void {
  if (!isCollecting) return;
  lines.push(...text.split("\n").filter((line) => line !== ""));
  lines.splice(0, lines.length - LINES_KEPT);
}

/** Collects a node's stderr as it arrives, and resolves with all of it at its end. */
export async function collectStream(stream: ReadableStream<Uint8Array>): Promise<string> {
  let whole = "";
  for await (const text of stream.pipeThrough(new TextDecoderStream())) {
    whole += text;
    collectText(text);
  }
  return whole;
}

/** Collects what is appended to a node's log file from now until its process exits. */
export function collectFile(path: string, exited: Promise<unknown>): void {
  if (!isCollecting) return;
  const file = openSync(path, "r");
  let position = fstatSync(file).size;
  const read = (): void => {
    const { size } = fstatSync(file);
    const bytes = Buffer.alloc(Math.max(0, Math.min(size - position, FILE_BYTES_READ_MAX)));
    if (bytes.length > 0) readSync(file, bytes, 0, bytes.length, size - bytes.length);
    position = size;
    collectText(bytes.toString("utf8"));
  };
  fileReaders.add(read);
  void exited.then(() => {
    read();
    fileReaders.delete(read);
    closeSync(file);
  });
}

/** The logger of a node in the test's process. */
export const collectedLog: Logger = createCollectedLog({});

function createCollectedLog(bound: LogFields): Logger {
  const at = (level: string) => (message: string, fields?: LogFields) => {
    if (isCollecting) collectText(`${level} ${message} ${JSON.stringify({ ...bound, ...fields }, describeValue)}`);
  };
  return {
    trace() {},
    debug() {},
    info: at("info"),
    warn: at("warn"),
    error: at("error"),
    child: (fields) => createCollectedLog({ ...bound, ...fields }),
  };
}

function describeValue(_key: string, value: unknown): unknown {
  if (value instanceof Error) return describeError(value);
  return typeof value === "bigint" ? String(value) : value;
}

function describeError(error: unknown): string {
  return error instanceof Error && error.cause !== undefined ? `${error}, caused by ${describeError(error.cause)}` : String(error);
}
