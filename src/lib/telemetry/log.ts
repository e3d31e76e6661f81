/**
 * The server's logger. Lines go to one destination, normally stderr, because stdout is for data. The format is JSON for
 * machines or text for a terminal.
 *
 * - Logging never throws. If the destination fails (a closed pipe) or a field cannot be serialized, the line is dropped.
 * - An error is logged once, where it is handled, in the field `error`.
 */
import pino, { type DestinationStream } from "pino";
import type { Clock } from "../clock.ts";
import { PicoError } from "../errors.ts";
import { escapeControls } from "../plain-text.ts";

export type LogLevel = "trace" | "debug" | "info" | "warn" | "error" | "silent";
export const LOG_LEVELS: readonly LogLevel[] = ["trace", "debug", "info", "warn", "error", "silent"];

export type LogFormat = "text" | "json";
export const LOG_FORMATS: readonly LogFormat[] = ["text", "json"];

/** The fields of a log line. `error` accepts any thrown value, and `undefined` is omitted. `level`, `time` and `message` are reserved. */
export type LogFields = Readonly<Record<string, unknown>> & { readonly [Name in "level" | "time" | "message"]?: never };

export interface Logger {
  trace(message: string, fields?: LogFields): void;
  debug(message: string, fields?: LogFields): void;
  info(message: string, fields?: LogFields): void;
  warn(message: string, fields?: LogFields): void;
  error(message: string, fields?: LogFields): void;
  /** A logger that adds `fields` to each line. */
  child(fields: LogFields): Logger;
}

/** Receives complete lines, each ending in a newline. */
export interface LogDestination {
  write(line: string): void;
}

/**
 * Writes synchronously to a file descriptor and blocks on a slow reader. This suits CLI commands, which must print every line
 * and acknowledgement. The server must not block, so it uses `cli/framework/log-buffer.ts`. Output that fails to write is
 * retried with the next line, and dropped once it exceeds about 16 KiB.
 */
export function fileDescriptorDestination(fileDescriptor: number): LogDestination {
  const open = () => pino.destination({ dest: fileDescriptor, sync: true }).on("error", () => {});
  let destination = open();
  return {
    write(line) {
      // pino buffers failed writes without limit and returns false once the buffer is large; reopening discards it. After a closed
      // pipe, pino ignores all writes.
      if (destination.write(line) === false) destination = open();
    },
  };
}

export function createLogger(options: {
  readonly level: LogLevel;
  readonly format: LogFormat;
  readonly destination: LogDestination;
  readonly clock: Pick<Clock, "nowMs">;
}): Logger {
  const { destination, clock } = options;
  const target: DestinationStream = options.format === "json" ? destination : { write: (line) => destination.write(formatTextLine(line)) };
  const base = pino(
    {
      level: options.level,
      base: null,
      messageKey: "message",
      timestamp: () => `,"time":"${new Date(clock.nowMs()).toISOString()}"`,
      formatters: { level: (label) => ({ level: label }) },
      serializers: { error: describeError },
    },
    target,
  );
  return wrapPino(base);
}

/** Logs nothing. */
export const silentLogger: Logger = {
  trace: () => {},
  debug: () => {},
  info: () => {},
  warn: () => {},
  error: () => {},
  child: () => silentLogger,
};

function wrapPino(logger: pino.Logger): Logger {
  const line = (level: Exclude<LogLevel, "silent">) => (message: string, fields?: LogFields) => {
    try {
      logger[level](fields ?? {}, message);
    } catch {
      // Drop the line. A logging failure must not interrupt the caller.
    }
  };
  return {
    trace: line("trace"),
    debug: line("debug"),
    info: line("info"),
    warn: line("warn"),
    error: line("error"),
    child: (fields) => wrapPino(logger.child(fields)),
  };
}

/** Serializes a thrown value. A `PicoError` is identified by its code and details, any other error by its stack. */
function describeError(error: unknown): unknown {
  if (!(error instanceof Error)) return { message: String(error) };
  const cause = error.cause === undefined ? {} : { cause: describeError(error.cause) };
  if (error instanceof PicoError) return { code: error.code, message: error.message, facts: error.details, ...cause };
  return { name: error.name, message: error.message, stack: error.stack, ...cause };
}

/** Converts a JSON line to `12:34:56.789 WARN  message key=value`, in UTC. A stack trace follows on separate lines. */
function formatTextLine(jsonLine: string): string {
  const { level, time, message, error, ...fields } = JSON.parse(jsonLine) as Record<string, unknown>;
  const pairs = Object.entries(fields).map(([key, value]) => ` ${key}=${formatValue(value)}`);
  const head = `${String(time).slice(11, 23)} ${String(level).toUpperCase().padEnd(5)} ${escapeControls(String(message))}${pairs.join("")}`;
  return `${head}${error === undefined ? "" : formatError(error as Record<string, unknown>)}\n`;
}

function formatError(error: Record<string, unknown>): string {
  const code = error.code === undefined ? "" : ` (${error.code})`;
  const stack = typeof error.stack === "string" ? error.stack.split("\n").filter((line) => /^\s+at /.test(line)) : [];
  const cause = typeof error.cause === "object" && error.cause !== null ? formatError(error.cause as Record<string, unknown>) : "";
  return `: ${escapeControls(String(error.message))}${code}${stack.map((line) => `\n${escapeControls(line)}`).join("")}${cause}`;
}

function formatValue(value: unknown): string {
  if (typeof value === "string" && /^[^\s"=\p{C}]+$/u.test(value)) return value;
  return escapeControls(JSON.stringify(value));
}
