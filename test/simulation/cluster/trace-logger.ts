/** Writes the log of a simulated node to the trace, where it is hashed and helps to explain failures. */
import { messageOf, PicoError } from "../../../src/lib/errors.ts";
import type { LogFields, Logger } from "../../../src/lib/telemetry/log.ts";
import type { SimProcess } from "../world/process.ts";
import type { Trace } from "../world/trace.ts";

/** After this warning, children may start although their parents have been cancelled. */
export const PARENTS_OUTAGE = "a queue of parents does not respond";
/** After this warning, the queue that it names lacks some kept jobs, because their stream was down for over a minute. */
export const KEPT_JOBS_OUTAGE = "a queue does not keep some finished jobs";

/** `onError` is called for each error-level line from a live process. */
export function traceLogger(trace: Trace, process: SimProcess, onError: (line: string) => void = () => {}, base: LogFields = {}): Logger {
  const note =
    (level: string) =>
    (message: string, fields: LogFields = {}): void => {
      if (process.isDead) return;
      const pairs = Object.entries({ ...base, ...fields }).map(([name, value]) => ` ${name}=${describe(value)}`);
      const line = `${process.name} ${level}: ${message}${pairs.join("")}`;
      trace.note(line);
      if (message.startsWith(PARENTS_OUTAGE)) trace.count(PARENTS_OUTAGE);
      if (message.startsWith(KEPT_JOBS_OUTAGE)) trace.count(`${KEPT_JOBS_OUTAGE}: ${fields.queue}`);
      if (level === "error") onError(line);
    };
  return {
    trace: note("trace"),
    debug: note("debug"),
    info: note("info"),
    warn: note("warn"),
    error: note("error"),
    child: (fields) => traceLogger(trace, process, onError, { ...base, ...fields }),
  };
}

function describe(value: unknown): string {
  if (value instanceof PicoError) return `${value.code} (${value.message})`;
  return value instanceof Error ? messageOf(value) : String(value);
}
