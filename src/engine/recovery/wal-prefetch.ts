/**
 * Reads the WAL of a node that is about to be fenced, while its failover limit runs out: its takeover then has little left to
 * read before the tombstone. Nothing is written, nothing is decided, and nobody waits for it.
 *
 * Invariant: one WAL at a time, of which at most `TAKEOVER_KEPT_BYTES` are held; what is taken is held by its recovery.
 */
import { InvariantError } from "../../lib/assert.ts";
import { type RegistrationName, sameRegistration } from "../../lib/identity/registration.ts";
import type { RegistrationEntry } from "../../metadata/state/entries.ts";
import { type EarlySurvey, surveyEarly, type TakeoverOptions } from "./wal-takeover.ts";

export class WalReadAhead {
  #current: { readonly registration: RegistrationName; readonly survey: EarlySurvey; readonly end: AbortController } | null = null;

  constructor(
    private readonly seams: Pick<TakeoverOptions, "store" | "clock" | "random">,
    private readonly onFatal: (error: unknown) => void,
  ) {}

  /** Begins with this one's WAL, unless it has; what was read of another is dropped. Null: nobody's. */
  turnTo(suspect: Pick<RegistrationEntry, "name" | "committedNumber"> | null): void {
    if (sameRegistration(suspect?.name ?? null, this.#current?.registration ?? null)) return;
    this.#current?.end.abort();
    this.#current = null;
    if (suspect === null) return;
    const { name: registration, committedNumber: position } = suspect;
    const end = new AbortController();
    const survey = surveyEarly({ ...this.seams, registration, position, signal: end.signal }, (error) => {
      // Else the takeover reads what is left, and is told then what is the matter.
      if (error instanceof InvariantError) this.onFatal(error);
    });
    this.#current = { registration, survey, end };
  }

  /** What was read of this one's WAL so far, once; no more is read. Null where that is nothing. */
  take(victim: RegistrationName): EarlySurvey | null {
    const current = this.#current;
    if (current === null || !sameRegistration(current.registration, victim)) return null;
    this.turnTo(null);
    return current.survey;
  }
}
