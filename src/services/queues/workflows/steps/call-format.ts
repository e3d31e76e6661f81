/**
 * The records about child jobs among a job's steps.
 *
 * A `call` lists the children that the job has sent and now waits for. An `ended` record has the end of one of them, by its index in
 * the call:
 *
 *   {"type":"call","name":"bill","value":{"queue":"invoices","queueId":9,"parent":"<ref>","refs":["<ref>"]}}
 *   {"type":"ended","name":"bill","value":{"index":0,"end":{"type":"result","value":7}}}
 *
 * The members of an end are always in this order, so that its index and type can be read without parsing a large result.
 *
 * Two special kinds of call are recognized by their names:
 * - A partial call, such as "bill (partial 1)", lists the children that were sent before a send failed. A later call replaces it.
 * - A round, such as "bill (redriven 1)", waits again for children of the call "bill" that died and have been redriven.
 */
import { assert } from "../../../../lib/assert.ts";
import { callOfRound } from "../../../../wire/call-dependents.ts";
import type { JobEnd } from "../../../../wire/jobs.ts";
import type { NewStep } from "../../definitions/queue-service.ts";

/** The queue to which a call's children were sent. */
export interface CalledQueue {
  readonly queue: string;
  /** Distinguishes the queue from a later one of the same name. After a restore, another stream may have this id. */
  readonly queueId: number;
}

export interface StoredCall extends CalledQueue {
  /** The reference with which the parent was first sent. It is stored because children are also cancelled after its queue is gone. */
  readonly parent: string;
  /** The references of the children. */
  readonly refs: readonly string[];
  /** In a partial call, the position of each child in the whole call. Only workers read it. */
  readonly indexes?: readonly number[] | undefined;
  /**
   * A short hash for each child of the whole call, by which a later delivery of the parent recognizes the children that it has sent before.
   * A partial call has them for the unsent children too. Only workers read it.
   */
  readonly digests?: readonly string[] | undefined;
  /** In a call that a rerun has kept, the first reference of the job that sent the children. Their digests may be made from it. */
  readonly sentBy?: string | undefined;
}

export function formatCall({ queue, queueId, parent, refs, indexes, digests, sentBy }: StoredCall): string {
  return JSON.stringify({ queue, queueId, parent, refs, indexes, digests, sentBy });
}

export function parseCall({ value }: NewStep): StoredCall {
  assert(value !== null, "a call has a value");
  return JSON.parse(value);
}

/** `end` is the JSON text of a `JobEnd`, whose first member is its type. */
export function toEndedStep(name: string, index: number, end: string): NewStep {
  return { type: "ended", name, value: `{"index":${index},"end":${end}}`, ms: null };
}

export function parseEndedStep({ value }: NewStep): { readonly index: number; readonly type: JobEnd["type"] } {
  const [, index, type] = /^\{"index":(\d+),"end":\{"type":"(\w+)"/.exec(value ?? "") ?? [];
  assert(type === "result" || type === "dead" || type === "removed", "the end of a child begins with its index and its type");
  return { index: Number(index), type };
}

/** Whether a record may be the `ended` record of a dead child. It does not parse, so a value that contains the same text also matches. */
export function mayBeDeathOfChild(text: string): boolean {
  return text.includes('"end":{"type":"dead"');
}

/** Returns "bill" for the name "bill (partial 1)", or null if the name is not that of a partial call. */
export function callOfPartial(name: string): string | null {
  return /^(.+) \(partial \d+\)$/s.exec(name)?.[1] ?? null;
}

/**
 * Whether the name is like "bill (partial 0)". A worker may store such a call before it sends any child. The call has no `refs`, only the
 * `digests` from which the ids of the children are derived, so that a later delivery gives them the same ids.
 */
export function precedesSends(name: string): boolean {
  return name === `${callOfPartial(name)} (partial 0)`;
}

/** Returns the name that the handler has given to a call, also for the record of a partial call or of a round. */
export function wholeCallOf(name: string): string {
  return callOfPartial(name) ?? callOfRound(name) ?? name;
}
