/** The options of a relay and of its calls, and their checks. */

import { isObject } from "../../lib/encoding/json-value.ts";
import { describeValue, invalidInput } from "../core/arguments/input.ts";
import { isIntegerIn, showNumber } from "../core/arguments/numbers.ts";
import { checkOptionNames } from "../core/arguments/option-names.ts";
import type { CallOptions } from "../core/options.ts";
import { featuresOfVersion, type SdkFeatures } from "./ai-sdk.ts";
import type { RelayMessage } from "./message-chunks.ts";
import { ALIVE_MS } from "./timing.ts";

const TTL_SECONDS_DEFAULT = 86_400;

/** The options of `PicoClient.relay`. */
export interface RelayOptions {
  /** The stream is deleted this many seconds after its last use. A stream that exists keeps its own. @default 86400 */
  readonly ttlSeconds?: number;
  /**
   * The version of the package `ai` in the page, such as `"6.0.347"`. The relay then adds only chunks that this version accepts. Before
   * 7.0.149, a stopped run ends with `{"type":"abort"}`. @default 7.0.149 or later
   */
  readonly aiSdkVersion?: string;
}

/** `signal` aborts only the call, and not the run that it has started. */
export interface RelayStartOptions extends CallOptions {
  /**
   * With the AI SDK, the last message of the request. If that is an answer, a replay begins with it, including the outputs and approvals
   * that the page has added. If it is a question, the run is a new answer. With `true`, a replay begins with the previous run.
   * @default false
   */
  readonly continues?: RelayMessage | boolean | undefined;
  /** Gets the promise of the run, which never rejects. A serverless platform needs it to keep the run alive after a disconnect. */
  readonly waitUntil?: (run: Promise<void>) => unknown;
  /** Gets the errors of the source, and those of the server after `start` has returned. @default prints them */
  readonly onError?: (error: unknown) => void;
  /** Aborts the source and fails the run after this many milliseconds. @default no limit */
  readonly timeoutMs?: number;
  /** Collects values for this many milliseconds before each append, up to 1,000. That saves requests. @default 0 */
  readonly lingerMs?: number;
}

/** The options of `PicoRelay.resume`. */
export interface RelayResumeOptions extends CallOptions {
  /**
   * The id of the last message of a page that has lost its connection. That page gets its answer for as long as the stream has it, and
   * otherwise an error, but never the status 204. Null and an empty text name no message.
   */
  readonly unfinished?: string | null | undefined;
}

export interface RelaySettings {
  readonly ttlSeconds: number;
  readonly sdk: SdkFeatures;
}

export function toRelaySettings(options: RelayOptions): RelaySettings {
  checkOptionNames("relay", options, ["ttlSeconds", "aiSdkVersion"]);
  const { ttlSeconds = TTL_SECONDS_DEFAULT } = options;
  if (!isIntegerIn(ttlSeconds, 1)) throw invalidOption("ttlSeconds", ttlSeconds, "a whole number of seconds from 1 up, such as 86400");
  return { ttlSeconds, sdk: featuresOfVersion(options.aiSdkVersion) };
}

export function checkStart(produce: unknown, options: RelayStartOptions): void {
  if (typeof produce !== "function")
    throw invalidInput(`start got ${describeValue(produce)}; pass a function that takes a signal and returns the values`);
  checkOptionNames("start", options, ["continues", "waitUntil", "onError", "timeoutMs", "lingerMs", "signal"]);
  const { continues = false, timeoutMs = 1, lingerMs = 0 } = options;
  if (typeof continues !== "boolean" && !isMessage(continues))
    throw invalidOption("continues", continues, "true, false, or the last message of the chat, with its id, role and parts");
  if (!isIntegerIn(timeoutMs, 1)) throw invalidOption("timeoutMs", timeoutMs, "a whole number of milliseconds from 1 up");
  if (!isIntegerIn(lingerMs, 0, ALIVE_MS)) throw invalidOption("lingerMs", lingerMs, `a whole number from 0 to ${ALIVE_MS}`);
  for (const name of ["waitUntil", "onError"] as const) {
    if (options[name] !== undefined && typeof options[name] !== "function") throw invalidOption(name, options[name], "a function");
  }
}

export function checkResume(options: RelayResumeOptions): void {
  checkOptionNames("resume", options, ["unfinished", "signal"]);
  if (typeof (options.unfinished ?? "") !== "string") throw invalidOption("unfinished", options.unfinished, "the id of a message, or null");
}

export function isMessage(value: unknown): boolean {
  if (!isObject(value) || typeof value.id !== "string" || typeof value.role !== "string" || !Array.isArray(value.parts)) return false;
  return value.parts.every((part) => isObject(part) && typeof part.type === "string");
}

function invalidOption(name: string, value: unknown, expected: string): Error {
  return invalidInput(`option ${name} is ${showNumber(value)}; pass ${expected}`);
}
