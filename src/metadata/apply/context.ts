/** What every state transition receives along with its command. */
import type { RegistrationEntry } from "../state/entries.ts";
import type { MetadataState } from "../state/state.ts";

/** What the cases get: the state and what the row says. */
export interface ApplyContext {
  readonly state: MetadataState;
  readonly index: number;
  readonly atMs: number;
  /** Live at this command. */
  readonly proposer: RegistrationEntry;
}
