/**
 * Passes the entries of one shared append on to their owners, as one *part* for each owner, in their order. A part is sent once, and the
 * parts travel concurrently. Nothing here waits for a failover or a move: the ordinary append of a declined entry does that by itself.
 */
import { ByteWriter } from "../../../lib/bytes.ts";
import { type Clock, settlesWithin } from "../../../lib/clock.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { OwnerDownError } from "../../../services/ownership/owner-down.ts";
import { HOLD_MS_MAX } from "../../../services/ownership/request-holds.ts";
import type { RouteElsewhere } from "../../../services/ownership/router.ts";
import { type AppendEntry, type AppendOutcome, DECLINED, type Failed, LASTING, MANY_APPENDS_VERSION } from "../../../wire/many-streams.ts";

/** Returns the owner's outcomes. Rejects with `unavailable` only if it has stored nothing, and rejects soon after the owner is lost. */
export type SendPart = (owner: RouteElsewhere, body: Uint8Array) => Promise<readonly AppendOutcome[]>;

const UNKNOWN: Failed = {
  status: 500,
  error: "unknown_outcome",
  message: "the response from the stream's owner was lost: the append may or may not have taken effect",
};

interface Part {
  readonly entries: AppendEntry[];
  readonly outcomes: Promise<readonly AppendOutcome[]>;
}

export class ForwardedEntries {
  /** The parts that have not left yet, by their owner's address. */
  readonly #parts = new Map<string, Part>();

  constructor(
    private readonly clock: Clock,
    private readonly sendPart: SendPart,
  ) {}

  /** Never rejects. The entries that are added in one synchronous run leave together. */
  add(entry: AppendEntry, owner: RouteElsewhere): Promise<AppendOutcome> {
    let part = this.#parts.get(owner.address);
    if (part === undefined) {
      const entries: AppendEntry[] = [];
      part = { entries, outcomes: Promise.resolve().then(() => this.#send(entries, owner)) };
      this.#parts.set(owner.address, part);
    }
    const index = part.entries.push(entry) - 1;
    return part.outcomes.then((outcomes) => outcomes[index] ?? UNKNOWN);
  }

  async #send(entries: readonly AppendEntry[], owner: RouteElsewhere): Promise<readonly AppendOutcome[]> {
    this.#parts.delete(owner.address);
    const sent = this.sendPart(owner, encodePart(entries)).then(
      (outcomes) => (outcomes.length === entries.length ? outcomes.map(withoutOwner) : []),
      (error: unknown) => entries.map(() => outcomeOfFailure(error)),
    );
    // An owner that still sends heartbeats is never lost, and the outcomes of all other entries are waiting for it.
    return (await settlesWithin(this.clock, sent, HOLD_MS_MAX)) ? sent : [];
  }
}

function encodePart(entries: readonly AppendEntry[]): Uint8Array {
  const out = new ByteWriter(entries.reduce((sum, { encoded }) => sum + encoded.length, 1));
  out.u8(MANY_APPENDS_VERSION);
  for (const { encoded } of entries) out.bytes(encoded);
  return out.written();
}

/** A client behind a load balancer cannot reach the node that an owner names. */
function withoutOwner(outcome: AppendOutcome): AppendOutcome {
  return "owner" in outcome ? DECLINED : outcome;
}

function outcomeOfFailure(error: unknown): AppendOutcome {
  // Each further attempt to connect could delay the other entries by seconds.
  if (error instanceof OwnerDownError) return LASTING;
  return isPicoError(error, "unavailable") ? DECLINED : UNKNOWN;
}
