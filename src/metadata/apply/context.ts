/** What every state transition receives along with its command. */
import type { RegistrationEntry } from "../state/entries.ts";
import type { MetadataState } from "../tables/state.ts";

/** The state, plus the index, time and proposer of the row being applied. */
export interface ApplyContext {
  readonly state: MetadataState;
  readonly index: number;
  readonly atMs: number;
  /** Always live when the command is applied. */
  readonly proposer: RegistrationEntry;
}
