/**
 * The attributes of a queue. Those that mean something to every client are the queue's settings. The others, which only this listener
 * applies, are stored as its labels.
 */

import { isObject } from "../../lib/encoding/json-value.ts";
import { KIB, MIB } from "../../lib/units.ts";
import { isCreatedThroughSqs } from "../../services/queues/core/endings/sqs-queue.ts";
import { tryParseBoundedJson } from "../../wire/bounded-json.ts";
import { DEAD_LETTER_QUEUE_LABEL, QUEUE_LEASE_MS_MAX, type QueueSettingsInput, SQS_LABEL_PREFIX } from "../../wire/queue-settings.ts";
import { nameInArn } from "./addresses.ts";
import type { Call, Queue } from "./call.ts";
import { invalidParameter, SqsError, shown } from "./wire/errors.ts";
import { parseInteger } from "./wire/input.ts";

export const DELAY_SECONDS_MAX = 900;
export const WAIT_SECONDS_MAX = 20;
export const VISIBILITY_SECONDS_MAX = QUEUE_LEASE_MS_MAX / 1000;
export const MESSAGE_BYTES_MAX = MIB;
export const RETENTION_SECONDS_DEFAULT = 4 * 24 * 3600;
const RETENTION_SECONDS_MAX = 14 * 24 * 3600;
const RECEIVE_COUNT_MAX = 1000;
const RECEIVE_COUNT_DEFAULT = 10;
/** Policies are JSON, and parsing megabytes of it would hold up the node. */
const POLICY_LENGTH_MAX = 8192;

interface AttributeRule {
  /** Returns the value in its one spelling, or null if it is invalid. */
  readonly parse: (text: string) => string | null;
  /** Completes the phrase "It must be ...". */
  readonly expected: string;
  readonly isFifoOnly?: true;
  /** The setting that holds the value, in milliseconds. */
  readonly setting?: "delayMs" | "leaseMs";
  /** The value of a queue that has no label for it. */
  readonly fallback?: string;
}

function range(min: number, max: number): Pick<AttributeRule, "parse" | "expected"> {
  const parse = (text: string): string | null => {
    const value = parseInteger(text);
    return value !== null && value >= min && value <= max ? String(value) : null;
  };
  return { parse, expected: `an integer from ${min} to ${max}` };
}

/** The first choice is the default. */
function choice(...choices: readonly [string, string]): AttributeRule {
  const parse = (text: string): string | null => choices.find((each) => each.toLowerCase() === text.toLowerCase()) ?? null;
  return { parse, expected: choices.join(" or "), fallback: choices[0] };
}

const RULES = {
  DelaySeconds: { ...range(0, DELAY_SECONDS_MAX), setting: "delayMs" },
  VisibilityTimeout: { ...range(0, VISIBILITY_SECONDS_MAX), setting: "leaseMs" },
  MaximumMessageSize: { ...range(KIB, MESSAGE_BYTES_MAX), fallback: String(MESSAGE_BYTES_MAX) },
  // A queue that was not created through SQS keeps its messages, which SQS cannot express.
  MessageRetentionPeriod: { ...range(60, RETENTION_SECONDS_MAX), fallback: String(RETENTION_SECONDS_MAX) },
  ReceiveMessageWaitTimeSeconds: { ...range(0, WAIT_SECONDS_MAX), fallback: "0" },
  ContentBasedDeduplication: { ...choice("false", "true"), isFifoOnly: true },
  DeduplicationScope: { ...choice("queue", "messageGroup"), isFifoOnly: true },
  FifoThroughputLimit: { ...choice("perQueue", "perMessageGroupId"), isFifoOnly: true },
  RedriveAllowPolicy: {
    parse: (text) => (text === "" || parseAllowPolicy(text) !== null ? text : null),
    expected: "a JSON object with a redrivePermission of allowAll, denyAll or byQueue, and for byQueue up to 10 sourceQueueArns",
  },
  // It has no effect without a key, but tools that manage queues send it anyway.
  KmsDataKeyReusePeriodSeconds: range(60, 24 * 3600),
} as const satisfies Record<string, AttributeRule>;

const RULES_BY_NAME: ReadonlyMap<string, AttributeRule> = new Map(Object.entries(RULES));

export const NO_PERMISSIONS = "PicoMQ has no queue policies or permissions. Issue a token for the queue, and use pico auth sqs-keys.";
const NO_ENCRYPTION = "PicoMQ does not encrypt messages itself. Leave the attribute out, and encrypt the disk or the bucket.";

/** Attributes that are accepted only with the value that turns them off. */
const UNSUPPORTED = new Map([
  ["Policy", { off: "", reason: NO_PERMISSIONS }],
  ["KmsMasterKeyId", { off: "", reason: NO_ENCRYPTION }],
  ["SqsManagedSseEnabled", { off: "false", reason: NO_ENCRYPTION }],
]);

export function isStoredAttribute(name: string): boolean {
  return RULES_BY_NAME.has(name) || UNSUPPORTED.has(name) || name === "RedrivePolicy" || name === "FifoQueue";
}

export function unknownAttribute(name: string): SqsError {
  return new SqsError("InvalidAttributeName", `Unknown Attribute ${shown(name)}.`);
}

/** The usual label of the retention marks a queue as created through SQS, so any other queue gets another. A new queue has no settings yet. */
function labelOf({ settings }: Pick<Target, "settings">, name: string): string {
  const isNative = settings !== undefined && !isCreatedThroughSqs(settings);
  return SQS_LABEL_PREFIX + (isNative && name === "MessageRetentionPeriod" ? "NativeRetentionPeriod" : name);
}

/** Whether an SQS client has set the attribute. Only for one that is stored as a label. */
export function hasAttribute({ settings }: Queue, name: keyof typeof RULES): boolean {
  return Object.hasOwn(settings.labels, labelOf({ settings }, name));
}

/** Returns an empty string if the attribute is not set and has no default. */
export function attributeOf({ settings }: Queue, name: keyof typeof RULES): string {
  const { parse, setting, fallback = "" }: AttributeRule = RULES[name];
  if (setting !== undefined) return String(Math.ceil(settings[setting] / 1000));
  // Up to 0.10.0, other clients could give this label any value.
  const label = settings.labels[labelOf({ settings }, name)];
  return (label === undefined ? null : parse(label)) ?? fallback;
}

/** Returns the stored name of the queue that gets the dead letters, or null if there is no redrive policy. */
export function deadLetterQueueOf({ labels, attemptsMax }: Queue["settings"]): string | null {
  return attemptsMax === null ? null : (labels[DEAD_LETTER_QUEUE_LABEL] ?? null);
}

/** Returns every stored attribute that the queue has. */
export function showQueueAttributes(call: Call, queue: Queue): Map<string, string> {
  const attributes = new Map([["SqsManagedSseEnabled", "false"]]);
  for (const [name, { isFifoOnly }] of RULES_BY_NAME) {
    const value = attributeOf(queue, name as keyof typeof RULES);
    if (value !== "" && (queue.isFifo || isFifoOnly !== true)) attributes.set(name, value);
  }
  if (queue.isFifo) attributes.set("FifoQueue", "true");
  const target = call.shownName(deadLetterQueueOf(queue.settings) ?? "");
  if (target !== null) attributes.set("RedrivePolicy", formatRedrivePolicy(call.arnOf(target), queue.settings.attemptsMax));
  return attributes;
}

export interface AttributeChange {
  readonly settings: QueueSettingsInput;
  /** The attributes as `showQueueAttributes` would spell them. An empty string stands for an absent one. */
  readonly values: ReadonlyMap<string, string>;
}

type Target = Pick<Queue, "name" | "isFifo"> & Partial<Pick<Queue, "settings">>;

/** Checks the attributes of a request, and returns the change that they ask for. */
export async function readQueueAttributes(call: Call, queue: Target, given: ReadonlyMap<string, string>): Promise<AttributeChange> {
  const values = new Map<string, string>();
  const labels: Record<string, string | null> = {};
  let settings: QueueSettingsInput = {};
  for (const [name, text] of given) {
    const rule = RULES_BY_NAME.get(name);
    if ((name === "RedrivePolicy" || name === "RedriveAllowPolicy") && text.length > POLICY_LENGTH_MAX) {
      throw invalidValue(name, `It must have at most ${POLICY_LENGTH_MAX} characters.`);
    }
    if (name === "RedrivePolicy") {
      const policy = text === "" ? null : await readRedrivePolicy(call, queue, text);
      settings = { ...settings, attemptsMax: policy?.count ?? null, deadLetters: policy?.target.settings.source ?? null };
      labels[DEAD_LETTER_QUEUE_LABEL] = policy?.target.storedName ?? null;
      values.set(name, policy === null ? "" : formatRedrivePolicy(call.arnOf(policy.target.name), policy.count));
    } else if (rule === undefined) {
      checkFixedAttribute(queue, name, text);
    } else {
      const value = rule.parse(text);
      if (rule.isFifoOnly === true && !queue.isFifo) {
        if (value === rule.fallback) continue;
        throw unknownAttribute(name);
      }
      if (value === null) throw invalidValue(name, `It must be ${rule.expected}.`);
      if (rule.setting === undefined) labels[labelOf(queue, name)] = value === "" ? null : value;
      else settings = { ...settings, [rule.setting]: Number(value) * 1000 };
      values.set(name, value);
    }
  }
  return { settings: { ...settings, labels }, values };
}

function checkFixedAttribute({ isFifo }: Target, name: string, text: string): void {
  if (name === "FifoQueue") {
    if ((text.toLowerCase() === "true") !== isFifo) throw invalidValue(name, "The type of a queue cannot be changed.");
    return;
  }
  const unsupported = UNSUPPORTED.get(name);
  if (unsupported === undefined) throw unknownAttribute(name);
  if (text.toLowerCase() !== unsupported.off) throw new SqsError("UnsupportedOperation", `${name} is not supported. ${unsupported.reason}`);
}

function invalidValue(name: string, reason: string): SqsError {
  return new SqsError("InvalidAttributeValue", `Invalid value for the parameter ${name}. ${reason}`);
}

function formatRedrivePolicy(deadLetterTargetArn: string, maxReceiveCount: number | null): string {
  return JSON.stringify({ deadLetterTargetArn, maxReceiveCount });
}

async function readRedrivePolicy(call: Call, queue: Target, text: string): Promise<{ readonly target: Queue; readonly count: number }> {
  const invalid = (reason: string) => invalidParameter("RedrivePolicy", text, reason);
  const policy = tryParseBoundedJson(text);
  if (!isObject(policy)) throw invalid("Redrive policy is not a valid JSON map.");
  const { deadLetterTargetArn: arn, maxReceiveCount = RECEIVE_COUNT_DEFAULT } = policy;
  const name = typeof arn === "string" ? nameInArn(arn) : null;
  if (name === null) throw invalid("deadLetterTargetArn must be the ARN of a queue.");
  const count = typeof maxReceiveCount === "object" ? null : range(1, RECEIVE_COUNT_MAX).parse(String(maxReceiveCount));
  if (count === null) throw invalid(`maxReceiveCount must be an integer from 1 to ${RECEIVE_COUNT_MAX}.`);
  if (name === queue.name) throw invalid("A queue cannot be its own dead-letter queue.");
  const target = await call.findQueue(name);
  if (target === null) throw invalid("Dead letter target does not exist.");
  if (target.isFifo !== queue.isFifo) throw invalid("Dead-letter queue must be same type of queue as the source.");
  const allowed = parseAllowPolicy(attributeOf(target, "RedriveAllowPolicy")) ?? "all";
  if (allowed !== "all" && !allowed.includes(queue.name)) throw invalid(`The RedriveAllowPolicy of ${name} does not allow this queue.`);
  return { target, count: Number(count) };
}

/** Returns the names of the queues that the policy allows, or null if it is invalid. */
function parseAllowPolicy(text: string): readonly string[] | "all" | null {
  const policy = tryParseBoundedJson(text);
  if (!isObject(policy)) return null;
  const { redrivePermission, sourceQueueArns: arns } = policy;
  if (redrivePermission === "allowAll") return "all";
  if (redrivePermission === "denyAll") return [];
  if (redrivePermission !== "byQueue" || !Array.isArray(arns) || arns.length > 10) return null;
  const names = arns.map((arn) => (typeof arn === "string" ? nameInArn(arn) : null));
  return names.every((name) => name !== null) ? names : null;
}
