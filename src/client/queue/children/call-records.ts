/**
 * Tracks the children of a job, from two types of its step records: `call` lists children, and `ended` has the end of one of them. One call
 * can have several records of the type `call`, which `call-names.ts` lists. It does no I/O.
 */
import type { JobEnd } from "../../../wire/jobs.ts";
import type { JobCallStep } from "../core/child-jobs.ts";
import { parseSuffix, withSuffix } from "./call-names.ts";

/** One record of the type `call`, and the ends of the children that it lists. */
interface ChildList {
  readonly refs: readonly string[];
  readonly endsByIndex: Map<number, JobEnd>;
  /** The index of the `ended` record that completed this list, or null while any of its children has not ended. */
  resultIndex: number | null;
}

export class CallRecords {
  /** By the name of the record, including any suffix. */
  readonly #listsByRecordName = new Map<string, ChildList>();
  /** For each call's name, the children in its partial records, by their indexes. */
  readonly #sentRefs = new Map<string, Map<number, string>>();
  /** For each call that has begun, the digests of its children, if it has stored any. */
  readonly #digests = new Map<string, readonly string[] | undefined>();
  /** For each call that a rerun has kept, the first reference of the job that began it. */
  readonly #senders = new Map<string, string>();
  readonly #resultsByRef = new Map<string, JobEnd>();

  /** `recordIndex` is the record's index among all step records of the job. */
  add(record: JobCallStep, recordIndex: number): void {
    const list = this.#listsByRecordName.get(record.name);
    if (record.type === "call" && list === undefined) this.#addList(record.name, record.value);
    if (record.type !== "ended" || list === undefined) return;
    const { index, end } = record.value;
    const ref = list.refs[index];
    if (ref === undefined || list.endsByIndex.has(index)) return;
    // A child can be listed twice, first in a partial record and then in the complete one. Its result may have expired in between, so
    // remember the result from the first time.
    if (end.type === "result" && !this.#resultsByRef.has(ref)) this.#resultsByRef.set(ref, end);
    list.endsByIndex.set(index, end.type === "result" ? end : (this.#resultsByRef.get(ref) ?? end));
    if (list.endsByIndex.size === list.refs.length) list.resultIndex = recordIndex;
  }

  #addList(recordName: string, { refs, indexes = [], digests, sentBy }: Extract<JobCallStep, { type: "call" }>["value"]): void {
    this.#listsByRecordName.set(recordName, { refs, endsByIndex: new Map(), resultIndex: null });
    const parsed = parseSuffix(recordName);
    const name = parsed?.name ?? recordName;
    if (sentBy !== undefined && !this.#senders.has(name)) this.#senders.set(name, sentBy);
    if (parsed === null) this.#digests.set(recordName, digests);
    if (parsed?.suffix !== "partial") return;
    if (!this.#digests.has(parsed.name)) this.#digests.set(parsed.name, digests);
    // An earlier delivery that has lost its lease may have stored this record for a different list. Its indexes do not apply then.
    const known = this.#digests.get(parsed.name);
    if (known !== undefined && known.join() !== digests?.join()) return;
    const sent = this.#sentRefs.get(parsed.name) ?? new Map<number, string>();
    for (const [position, ref] of refs.entries()) sent.set(indexes[position] ?? position, ref);
    this.#sentRefs.set(parsed.name, sent);
  }

  /** Whether any delivery has begun to send the call's children, as its record or a partial one shows. */
  hasBegun(name: string): boolean {
    return this.#digests.has(name);
  }

  /** Returns the references of all children, or undefined if the call is not stored. */
  refsOf(name: string): readonly string[] | undefined {
    return this.#listsByRecordName.get(name)?.refs;
  }

  /** Returns the digests of all children, from the call's record or else its first partial one, if that has them. */
  digestsOf(name: string): readonly string[] | undefined {
    return this.#digests.get(name);
  }

  /** Returns undefined unless a rerun has kept the call. */
  senderOf(name: string): string | undefined {
    return this.#senders.get(name);
  }

  /** Returns the references in the call's partial records, by the indexes of their children. */
  sentRefsOf(name: string): ReadonlyMap<number, string> {
    return this.#sentRefs.get(name) ?? new Map();
  }

  /**
   * Returns the index of the record that completed the call, or null until each child has had an end. It orders the call's result among
   * those of other steps. A redrive does not change it, because the call would then lose a race that it has won.
   */
  resultIndexOf(name: string): number | null {
    return this.#listsByRecordName.get(name)?.resultIndex ?? null;
  }

  /** Whether all children have ended, including the redriven ones. */
  hasEnded(name: string): boolean {
    return (this.#listsOf(name).at(-1)?.resultIndex ?? null) !== null;
  }

  /** Returns the name for the next record of redriven children, such as `resize (redriven 1)`. */
  nextRedriveRecordName(name: string): string {
    return withSuffix(name, "redriven", this.#listsOf(name).length);
  }

  /** Returns the latest end of each child that has one, in the order of the children. */
  endsOf(name: string): { readonly ref: string; readonly end: JobEnd }[] {
    const endsByRef = new Map<string | undefined, JobEnd>();
    for (const { refs, endsByIndex } of this.#listsOf(name)) {
      for (const [index, end] of endsByIndex) endsByRef.set(refs[index], withEarlierDeath(end, endsByRef.get(refs[index])));
    }
    return (this.refsOf(name) ?? []).flatMap((ref) => {
      const end = endsByRef.get(ref);
      return end === undefined ? [] : { ref, end };
    });
  }

  /** Returns the call's complete list, followed by each list of redriven children. */
  #listsOf(name: string): ChildList[] {
    const lists: ChildList[] = [];
    for (
      let list = this.#listsByRecordName.get(name);
      list !== undefined;
      list = this.#listsByRecordName.get(withSuffix(name, "redriven", lists.length))
    ) {
      lists.push(list);
    }
    return lists;
  }
}

/**
 * Adds a child's earlier error to its latest end, if that says only `removed`. The child's dead letter may just have been purged, and then
 * its death is still the reason why there is no result.
 */
function withEarlierDeath(end: JobEnd, earlier: JobEnd | undefined): JobEnd {
  if (end.type !== "removed" || end.outcome !== undefined || earlier?.type !== "dead") return end;
  return { ...end, error: `${end.error}. Earlier, it had died of: ${earlier.error}` };
}
