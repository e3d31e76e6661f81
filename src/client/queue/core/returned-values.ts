/**
 * The JSON form of what a handler returns or reports, and of what a step's function returns. Such values often come from a library.
 * `test/client/queue/value-cases.json` has the rules, which the Python client shares.
 *
 * Bytes are stored in the form that Node gives a `Buffer`. Base64 would be shorter, but a worker that does not restore bytes can still
 * pass this form to `Buffer.from`.
 */
import { MIB } from "../../../lib/units.ts";
import { ERROR_MARK, type StoredError } from "../../../wire/jobs.ts";
import { invalidInput, isError, isPlainObject } from "../../core/arguments/input.ts";
import { JobError } from "./job-error.ts";
import { StepError } from "./step-error.ts";
import { toStoredError } from "./stored-error.ts";

/** No value of this size can be stored, and converting it would take many times its memory. */
const BYTES_MAX = 4 * MIB;

export type Members = Record<string, unknown>;

/** Converts the members that such a value may have, although a body may not. */
export function toReturnedMember(holder: object, member: unknown, name: string): unknown {
  const error = errorAt(holder, member, name);
  if (error !== undefined) return fromError(error);
  if (typeof member === "bigint") return String(member);
  if (typeof member === "object" && member !== null) return Array.isArray(member) || isPlainObject(member) ? member : fromInstance(member);
  // `Promise.all` gives undefined for functions that return nothing. And a driver's result may have helper functions beside its data.
  const hasNoData = member === undefined || (typeof member === "function" && name !== "");
  if (!hasNoData) return member;
  return Array.isArray(holder) ? null : undefined;
}

/**
 * Returns the error that a replacer's member is or stands for. `JSON.stringify` has already called its `toJSON`, whose result may have the
 * stack, or a request with its credentials.
 */
export function errorAt(holder: object, member: unknown, name: string): Error | undefined {
  const original = (holder as Members)[name];
  if (isErrorInstance(original)) return original;
  return member !== original && isErrorInstance(member) ? member : undefined;
}

function isErrorInstance(value: unknown): value is Error {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !isPlainObject(value) && isError(value);
}

function fromInstance(instance: object): unknown {
  // Unlike `instanceof`, the tag also matches a value from another realm.
  const tag: unknown = Reflect.get(instance, Symbol.toStringTag);
  if (tag !== "Uint8Array" && tag !== "ArrayBuffer") return instance;
  const { byteLength } = instance as ArrayBuffer;
  if (byteLength > BYTES_MAX)
    throw invalidInput(`cannot serialize ${byteLength} bytes as JSON; store them elsewhere, and return a reference`);
  return { type: "Buffer", data: Array.from(new Uint8Array(instance as ArrayBuffer)) };
}

/**
 * A handler may return what `Promise.allSettled` or `callEach` has given it. The mark lets the server hide the error from a signed URL, also
 * after a parent has passed it on. The server knows a `JobError` by its name.
 */
function fromError(error: Error): object {
  if (error instanceof JobError) return { ...error, message: error.message };
  const members = { ...withoutStacks(toStoredError(error)), [ERROR_MARK]: true };
  return error instanceof StepError ? { ...members, step: error.step, attempts: error.attempts } : members;
}

/** A result often goes on to a user, who should not see the program's files. */
function withoutStacks({ stack: _, cause, ...members }: StoredError): StoredError {
  return cause === undefined ? members : { ...members, cause: withoutStacks(cause) };
}

/** Parses a result or a report. */
export function parseReturned(json: string): unknown {
  return restoreReturned(JSON.parse(json));
}

/**
 * Turns the stored bytes in a parsed value back into bytes, in place. `restoreOther` gets each other object, and may return one to take
 * its place.
 */
export function restoreReturned(value: unknown, restoreOther?: (members: Members) => object | undefined): unknown {
  if (typeof value !== "object" || value === null) return value;
  const root = { value };
  // A list takes the place of recursion, because a result may be nested more deeply than the stack allows.
  const holders: object[] = [root];
  for (let holder = holders.pop(); holder !== undefined; holder = holders.pop()) {
    for (const name of Array.isArray(holder) ? holder.keys() : Object.keys(holder)) {
      const member = (holder as Members)[name];
      if (typeof member !== "object" || member === null) continue;
      if (Array.isArray(member)) holders.push(member);
      else if (isPlainObject(member)) {
        const restored = restoreBytes(member as Members) ?? restoreOther?.(member as Members);
        if (restored === undefined) holders.push(member);
        else (holder as Members)[name] = restored;
      }
    }
  }
  return root.value;
}

/** Returns a `Buffer` if the runtime has that class, because the program may have returned one, and may use its methods. */
function restoreBytes(members: Members): Uint8Array | undefined {
  const { type, data } = members;
  if (type !== "Buffer" || !Array.isArray(data) || Object.keys(members).length !== 2 || !data.every(isByte)) return undefined;
  const bytes = new Uint8Array(data);
  const runtime = globalThis as { readonly Buffer?: { from(buffer: ArrayBuffer): Uint8Array } };
  return runtime.Buffer?.from(bytes.buffer) ?? bytes;
}

function isByte(value: unknown): boolean {
  return typeof value === "number" && (value & 0xff) === value;
}
