/** Rejects the options that a create would ignore, and says where each of them belongs. */
import { DEFAULT_CONTENT_TYPE } from "../../../wire/header-names.ts";
import type { QueueSettings } from "../../../wire/queue-settings.ts";
import { TYPED_HEADER_SETTINGS, TYPED_SETTINGS } from "../../../wire/stream-setting-types.ts";
import { describeValue, invalidInput } from "./input.ts";

/** `durable` is a stream of the Durable Streams client. */
type Handle = "stream" | "durable" | "topic";

/** The table of the settings would add 5 kB to a web page. The compiler checks that these are the same names. */
const QUEUE_SETTING_NAMES: Readonly<Record<keyof QueueSettings, true>> = {
  source: true,
  start: true,
  leaseMs: true,
  attemptsMax: true,
  backoffMs: true,
  backoffMaxMs: true,
  deadLetters: true,
  ordered: true,
  fair: true,
  trim: true,
  delayMs: true,
  deduplicationMs: true,
  historyMax: true,
  finishedJobs: true,
  keepFinishedMs: true,
  outputTtlMs: true,
  hideErrors: true,
  concurrencyMax: true,
  keyConcurrencyMax: true,
  rateMax: true,
  ratePeriodMs: true,
  keyRateMax: true,
  keyRatePeriodMs: true,
  paused: true,
  protected: true,
  labels: true,
};

const COMMON_OPTIONS = ["contentType", ...TYPED_HEADER_SETTINGS.map(({ name }) => name), "files", "signal"];
const STREAM_OPTIONS = ["ttlSeconds", "expiresAt", "close", "body"];
/** These say what a new stream holds. They are not settings, so `ensure` does not take them. */
const CONTENT_OPTIONS = ["close", "body", "fork"];
const SHAPE_OPTIONS = ["partitions", "segments"];

const OPTIONS: Readonly<Record<Handle, readonly string[]>> = {
  stream: [...STREAM_OPTIONS, ...COMMON_OPTIONS],
  durable: [...STREAM_OPTIONS, "fork", ...COMMON_OPTIONS],
  topic: [...SHAPE_OPTIONS, ...COMMON_OPTIONS],
};

/** The result of `settings()` may be passed to `create`. These members of it only describe. */
const DESCRIPTIONS = ["kind", "filesStatus"];

/** Throws `bad_request`. */
export function checkCreateOptions(handle: Handle, options: object): void {
  checkOptions("create", handle, options, OPTIONS[handle]);
}

/** Throws `bad_request`. */
export function checkEnsureOptions(handle: Handle, options: object): void {
  const known = OPTIONS[handle].filter((name) => !CONTENT_OPTIONS.includes(name));
  checkOptions("ensure", handle, options, known);
}

function checkOptions(method: "create" | "ensure", handle: Handle, options: object, known: readonly string[]): void {
  const name = namesGiven(method, options).find((given) => !known.includes(given));
  if (name === undefined) return;
  const subject = handle === "topic" ? "a topic" : "a stream";
  const remedy = remedyFor(method, handle, name);
  if (remedy === null) throw invalidInput(`${method} has no option ${JSON.stringify(name)}; use ${known.join(", ")}`);
  throw invalidInput(`${method} does not take ${name} for ${subject}; ${remedy}`);
}

/** Throws `bad_request` for a setting of a stream or topic, and for NaN attempts. The server rejects the names that it does not know. */
export function checkQueueSettings(method: string, settings: object): void {
  for (const name of namesGiven(method, settings)) {
    if (name === "signal" || Object.hasOwn(QUEUE_SETTING_NAMES, name) || !isSourceSetting(name)) continue;
    const handle = isTopicSetting(name) ? "topic" : "stream";
    throw invalidInput(`${method} does not take ${name} for a queue; set it with client.${handle}(name), and pass that name as source`);
  }
  // JSON turns NaN into null, which means endless retries. For the other limits null is the default, so an unset variable does no harm.
  if (Number.isNaN(Reflect.get(settings, "attemptsMax"))) throw invalidInput("attemptsMax is NaN; pass a number, or leave it out");
}

/** Throws `bad_request` for a setting among the options of an append, which creates its stream with `contentType` and the defaults. */
export function checkCreatingAppend(options: object, contentType: string = DEFAULT_CONTENT_TYPE): void {
  const applied = ["close", "signal", ...(Reflect.get(options, "contentType") === contentType ? ["contentType"] : [])];
  const name = namesGiven("append", options).find((given) => !applied.includes(given) && isSourceSetting(given));
  if (name === undefined) return;
  const handle = isTopicSetting(name) ? "topic" : "stream";
  throw invalidInput(`an append with create does not take ${name}; call client.${handle}(name).create() first`);
}

/** Throws `bad_request` if an option that is an object has another member than `names`. */
export function checkMembers(option: string, value: object, names: readonly string[]): void {
  const name = namesGiven(option, value).find((given) => !names.includes(given));
  if (name !== undefined) throw invalidInput(`${option} has no option ${JSON.stringify(name)}; use ${names.join(", ")}`);
}

/** Leaves out the options that ask for nothing but the default, because ignoring them changes nothing. */
function namesGiven(method: string, options: object): string[] {
  if (typeof options !== "object" || options === null || Symbol.iterator in options) {
    throw invalidInput(`the options of ${method} are ${describeValue(options)}; pass an object`);
  }
  return Object.entries(options)
    .filter(([name, value]) => value !== undefined && value !== null && value !== defaultOf(name) && !DESCRIPTIONS.includes(name))
    .map(([name]) => name);
}

function defaultOf(name: string): unknown {
  if (name === "partitions") return 1;
  if (name === "close") return false;
  return TYPED_SETTINGS.find((setting) => setting.name === name)?.default;
}

/** Returns null if no handle has such an option. */
function remedyFor(method: string, handle: Handle, name: string): string | null {
  if (handle !== "topic" && isTopicSetting(name)) {
    return `use ${handle === "durable" ? "a PicoClient and " : ""}client.topic(name).${method}(), with partitions or segments`;
  }
  if (name === "minSegments" || name === "maxSegments") return "pass segments: { min, max }";
  if (name === "fork") return "only DurableStreamsClient creates forks, with client.stream(name).create()";
  if (CONTENT_OPTIONS.includes(name)) return "only client.stream(name).create() takes it";
  if (STREAM_OPTIONS.includes(name)) return `only client.stream(name).${method}() takes it`;
  if (isSourceSetting(name)) return "pass it to updateSettings afterwards";
  return Object.hasOwn(QUEUE_SETTING_NAMES, name) ? `it is a setting of a queue, so use client.queue(name).${method}()` : null;
}

function isTopicSetting(name: string): boolean {
  return SHAPE_OPTIONS.includes(name) || TYPED_SETTINGS.some((setting) => setting.name === name && setting.section === "scaling");
}

/** True for every setting of a stream or topic. */
function isSourceSetting(name: string): boolean {
  return (
    [...OPTIONS.durable, ...SHAPE_OPTIONS, "columns", "backfill"].includes(name) || TYPED_SETTINGS.some((setting) => setting.name === name)
  );
}
