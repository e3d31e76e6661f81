/** The mistakes in a handler's use of steps. Each is a `PermanentError`, because a retry would repeat the effects and fail in the same way. */
import { utf8Decoder } from "../../../lib/bytes.ts";
import { STEP_NAME_CHARACTERS_MAX, STEP_RECORDS_MAX, STEP_VALUE_BYTES_MAX, STEP_WAIT_MS_MAX } from "../../../wire/jobs.ts";
import { describeValue } from "../../core/input.ts";
import { encodeJson } from "../../core/json-input.ts";
import { isStreamError, type StreamErrorCode } from "../../core/stream-error.ts";
import { errorText } from "../core/error-text.ts";
import { PermanentError } from "../core/message.ts";

/** The server would refuse such a record in every attempt. */
const REFUSALS: readonly StreamErrorCode[] = ["bad_request", "conflict", "payload_too_large"];

export function checkName(name: string, usedNames: ReadonlySet<string>): void {
  if (typeof name !== "string" || name === "" || name.length > STEP_NAME_CHARACTERS_MAX) {
    throw new PermanentError(`the name of a step is ${describeValue(name)}; pass 1 to ${STEP_NAME_CHARACTERS_MAX} characters`);
  }
  if (usedNames.has(name)) throw mistake(name, "is used twice; in a loop, add the item's id to the name");
}

/** Call it before the function runs, so that it has no effect which cannot be stored. */
export function checkMayRun(name: string, run: unknown, recordCount: number): void {
  if (typeof run !== "function") throw mistake(name, `has ${describeValue(run)} in place of a function; write step(name, () => …)`);
  if (recordCount < STEP_RECORDS_MAX) return;
  const problem = `the job has ${STEP_RECORDS_MAX} records of steps, waits and signals, which is the limit`;
  throw mistake(name, `cannot start: ${problem}; go on in a new job`);
}

/** A duration that is out of range, such as the time until a past date or `Infinity`, is clamped. */
export function toWaitMs(name: string, ms: number): number {
  if (typeof ms !== "number" || Number.isNaN(ms)) throw mistake(name, `lasts ${describeValue(ms)}; pass a number of milliseconds`);
  return Math.min(Math.max(0, Math.ceil(ms)), STEP_WAIT_MS_MAX);
}

/** Returns JSON text, or undefined if the function has returned nothing. */
export function encodeValue(name: string, value: unknown): string | undefined {
  if (value === undefined) return undefined;
  const problem = "has run, but its value cannot be stored";
  let json: Uint8Array;
  try {
    json = encodeJson(value);
  } catch (error) {
    throw mistake(name, `${problem}: ${isStreamError(error) ? error.message : errorText(error)}`);
  }
  if (json.length <= STEP_VALUE_BYTES_MAX) return utf8Decoder.decode(json);
  throw mistake(name, `${problem}: it has ${json.length} bytes, and the limit is 1 MiB; store it elsewhere, and return a reference`);
}

/** Returns the error of a request for this step, or a `PermanentError` in its place if no retry can change it. */
export function permanentIfRefused(name: string, error: unknown): unknown {
  return isStreamError(error) && REFUSALS.includes(error.code) ? mistake(name, `cannot be stored: ${error.message}`) : error;
}

function mistake(name: string, problem: string): PermanentError {
  return new PermanentError(`the step ${JSON.stringify(name)} ${problem}`);
}
