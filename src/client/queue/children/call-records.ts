/** What a job's records `call` and `ended` say about its children. It does no I/O. `call-names.ts` lists the records of a call. */
import type { JobEnd } from "../../../wire/jobs.ts";
import type { JobCallStep } from "../core/child-jobs.ts";
import { parseSuffix, withSuffix } from "./call-names.ts";

/** One record `call`, and the ends of the children that it lists. */
interface Round {
  readonly refs: readonly string[];
  readonly endsByIndex: Map<number, JobEnd>;
  /** The index of the record that has ended its last child, or null while any is open. */
  place: number | null;
}

export class CallRecords {
  readonly #rounds = new Map<string, Round>();
  readonly #sentRefs = new Map<string, Map<number, string>>();
  readonly #digests = new Map<string, readonly string[] | undefined>();
  readonly #resultsByRef = new Map<string, JobEnd>();

  /** `place` is the record's index among all of the job's. */
  add(record: JobCallStep, place: number): void {
    const round = this.#rounds.get(record.name);
    if (record.type === "call" && round === undefined) this.#addRound(record.name, record.value);
    if (record.type !== "ended" || round === undefined) return;
    const { index, end } = record.value;
    const ref = round.refs[index];
    if (ref === undefined || round.endsByIndex.has(index)) return;
    // A partial record may have got a result that has expired by the time at which the complete one asks for it.
    if (end.type === "result" && !this.#resultsByRef.has(ref)) this.#resultsByRef.set(ref, end);
    round.endsByIndex.set(index, end.type === "result" ? end : (this.#resultsByRef.get(ref) ?? end));
    if (round.endsByIndex.size === round.refs.length) round.place = place;
  }

  #addRound(recordName: string, { refs, indexes = [], digests }: Extract<JobCallStep, { type: "call" }>["value"]): void {
    this.#rounds.set(recordName, { refs, endsByIndex: new Map(), place: null });
    const parsed = parseSuffix(recordName);
    if (parsed === null) this.#digests.set(recordName, digests);
    if (parsed?.suffix !== "partial") return;
    if (!this.#digests.has(parsed.name)) this.#digests.set(parsed.name, digests);
    // A delivery that had lost its lease may have numbered the children of another list.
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
    return this.#rounds.get(name)?.refs;
  }

  /** Returns the digests of all children, from the call's record or else its first partial one, if that has them. */
  digestsOf(name: string): readonly string[] | undefined {
    return this.#digests.get(name);
  }

  /** Returns the references in the call's partial records, by the indexes of their children. */
  sentRefsOf(name: string): ReadonlyMap<number, string> {
    return this.#sentRefs.get(name) ?? new Map();
  }

  /**
   * Returns the place of the call's result, or null until each child has had an end. A redrive does not change it, because the call would
   * then lose a race that it has won.
   */
  placeOf(name: string): number | null {
    return this.#rounds.get(name)?.place ?? null;
  }

  /** Whether all children have ended, including the redriven ones. */
  hasEnded(name: string): boolean {
    return (this.#roundsOf(name).at(-1)?.place ?? null) !== null;
  }

  nextRoundName(name: string): string {
    return withSuffix(name, "redriven", this.#roundsOf(name).length);
  }

  /** Returns the latest end of each child that has one, in the order of the children. */
  endsOf(name: string): { readonly ref: string; readonly end: JobEnd }[] {
    const endsByRef = new Map<string | undefined, JobEnd>();
    for (const { refs, endsByIndex } of this.#roundsOf(name)) {
      for (const [index, end] of endsByIndex) endsByRef.set(refs[index], withEarlierDeath(end, endsByRef.get(refs[index])));
    }
    return (this.refsOf(name) ?? []).flatMap((ref) => {
      const end = endsByRef.get(ref);
      return end === undefined ? [] : { ref, end };
    });
  }

  #roundsOf(name: string): Round[] {
    const rounds: Round[] = [];
    for (let round = this.#rounds.get(name); round !== undefined; round = this.#rounds.get(withSuffix(name, "redriven", rounds.length))) {
      rounds.push(round);
    }
    return rounds;
  }
}

/** An end without an outcome may only mean that the child's letter was purged. Its death is then still why there is no result. */
function withEarlierDeath(end: JobEnd, earlier: JobEnd | undefined): JobEnd {
  if (end.type !== "removed" || end.outcome !== undefined || earlier?.type !== "dead") return end;
  return { ...end, error: `${end.error}. Earlier, it had died of: ${earlier.error}` };
}
