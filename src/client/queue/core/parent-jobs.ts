/**
 * Finds the *parent* of a new job: the job whose id or unique name is among the headers that the program has passed to a send.
 * `sending/job-headers.ts` then replaces that header. An id that the program has chosen itself has no parent, and must stay as it is.
 *
 * A parent is recognised in two ways:
 * - Anywhere in the process, if the header's value is the very array that the client has read. This also covers `receive` and lists of jobs.
 * - Within a handler's async context, if the value equals that of its job or of another running one. So decoded and cloned headers work
 *   too. Elsewhere an equal id may be meant to be equal, as when a webhook arrives again while its first job is running. It stays, and
 *   `pico/repeated-ids.ts` warns.
 */

import type { RecordHeader } from "../../../engine/records/record.ts";
import { utf8Encoder } from "../../../lib/bytes.ts";
import { inheritanceOf } from "../../../wire/header-inheritance.ts";
import { MOVE_HEADERS } from "../../../wire/jobs.ts";
import { MESSAGE_HEADERS } from "../../../wire/queue-settings.ts";
import { binaryOf } from "../../core/arguments/input.ts";
import { type CallContext, nativeCallContext } from "../../core/environment.ts";
import type { PicoHeaderInput } from "../../pico/record-input.ts";
import { noteIdOrName } from "../../pico/repeated-ids.ts";

export interface Parent {
  readonly headers: readonly RecordHeader[];
  readonly firstRef: string;
}

/** Knows in which job's handler the current code runs. */
interface HandlerContext {
  /** `parent` is null for a job that has neither an id nor a unique name. */
  run(parent: Parent | null, call: () => unknown): unknown;
  /** Returns the jobs whose handlers may have made the current call. */
  candidates(): readonly Parent[];
}

/** The context is global, because a handler may send through another copy of the client, such as its CommonJS build. */
const CONTEXT = Symbol.for("picomq.handlerContext");
const runtime = globalThis as { [CONTEXT]?: HandlerContext };

const parentsByValue = /* @__PURE__ */ new WeakMap<Uint8Array, Parent>();
const lenientDecoder = /* @__PURE__ */ new TextDecoder();

/** Call it for each job that is read from a queue. */
export function noteParent(job: Parent): void {
  for (const header of job.headers) {
    const { name, value } = header;
    if (value === null) continue;
    if (isIdOrName(header)) {
      runtime[CONTEXT] ??= createContext();
      parentsByValue.set(value, job);
      noteIdOrName(name, lenientDecoder.decode(value));
    } else if (name === MESSAGE_HEADERS.deliverAt) {
      // A schedule must recognise this header, to leave it out.
      parentsByValue.set(value, job);
    }
  }
}

/**
 * Calls a job's handler. Contexts slow down promises in some runtimes, so handlers get none until the process has read a job with an id or
 * a unique name. From then on plain jobs get one too, because a shared limiter may run another handler's send in it.
 */
export function runAsParent<Job extends Parent>(job: Job, handler: (job: Job) => unknown): unknown {
  const context = runtime[CONTEXT];
  return context === undefined ? handler(job) : runInContext(context, job, handler);
}

function runInContext<Job extends Parent>(context: HandlerContext, job: Job, handler: (job: Job) => unknown): unknown {
  // The context may outlive the handler in a timer or a socket, so it must not refer to the job's body.
  const parent = job.headers.some(isIdOrName) ? { headers: job.headers, firstRef: job.firstRef } : null;
  return context.run(parent, () => handler(job));
}

/** Returns the job from which this id, unique name or due time was passed on, or undefined if the program has chosen it. */
export function findParent(header: PicoHeaderInput): Parent | undefined {
  const byIdentity = header.value instanceof Uint8Array ? parentsByValue.get(header.value) : undefined;
  return byIdentity ?? runtime[CONTEXT]?.candidates().find((parent) => hasHeader(parent, header));
}

/** Compares the values as text, so that a value that is not valid UTF-8 still matches after a handler has decoded it. */
export function hasHeader(parent: Parent, header: PicoHeaderInput): boolean {
  // A step may have stored the job's headers before a move gave the job another id.
  const formerName = header.name === MESSAGE_HEADERS.messageId ? MOVE_HEADERS.firstMessageId : null;
  return parent.headers.some((own) => (own.name === header.name || own.name === formerName) && textOf(own) === textOf(header));
}

/** Returns null if the value is neither a string nor bytes. A string is decoded too, so that both forms lose a byte order mark. */
export function textOf({ name, value }: PicoHeaderInput): string | null {
  const bytes = typeof value === "string" ? utf8Encoder.encode(value) : binaryOf(value, `the header ${name}`);
  return bytes === null ? null : lenientDecoder.decode(bytes);
}

function isIdOrName({ name }: RecordHeader): boolean {
  return inheritanceOf(name).child === "derive";
}

function createContext(): HandlerContext {
  const storage = nativeCallContext<Parent | null>();
  return storage === null ? new RunningParents() : new AsyncParent(storage);
}

/** Follows a handler through all that it starts, including a send that it does not await. */
class AsyncParent implements HandlerContext {
  readonly #running = new RunningParents();

  constructor(private readonly storage: CallContext<Parent | null>) {}

  run(parent: Parent | null, call: () => unknown): unknown {
    return this.storage.run(parent, parent === null ? call : () => this.#running.run(parent, call));
  }

  candidates(): readonly Parent[] {
    const parent = this.storage.getStore();
    if (parent === undefined) return [];
    // A limiter that handlers share starts each task when another ends, and so runs one handler's task in the context of another.
    const running = this.#running.candidates();
    return parent === null ? running : [parent, ...running];
  }
}

/**
 * Counts every running handler as a candidate. Runtimes without `AsyncLocalStorage`, such as browsers, have nothing else to go by.
 * A wrong guess lets a duplicate run, whereas no guess would lose jobs.
 */
export class RunningParents implements HandlerContext {
  readonly #running = new Set<Parent>();

  async run(parent: Parent | null, call: () => unknown): Promise<unknown> {
    if (parent === null) return call();
    this.#running.add(parent);
    try {
      return await call();
    } finally {
      this.#running.delete(parent);
    }
  }

  candidates(): readonly Parent[] {
    return [...this.#running];
  }
}
