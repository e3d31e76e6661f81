/** The commands about payloads. A scope is a plain stream or a whole topic (`../state/payload-scope.ts`). */
import type { CommandDefinitions, CommandIn } from "./definition.ts";
import { varint } from "./field-format.ts";

export const PAYLOAD_COMMANDS = {
  /** Precedes the first ticket of a period. */
  note_payloads: { number: 80, since: 5, fields: { scopeId: varint, period: varint } },
  /** Owners reject the tickets of periods below `belowPeriod` from here on, so that those periods can be swept. */
  close_payloads: { number: 81, since: 5, fields: { scopeId: varint, belowPeriod: varint } },
  /** The periods below `belowPeriod` have had their first sweep. */
  mark_payloads_swept: { number: 82, since: 5, fields: { scopeId: varint, belowPeriod: varint } },
  /** The scope is deleted, and the store has confirmed that none of its payloads is left. */
  forget_payloads: { number: 83, since: 5, fields: { scopeId: varint } },
} satisfies CommandDefinitions;

export type PayloadCommand = CommandIn<typeof PAYLOAD_COMMANDS>;
