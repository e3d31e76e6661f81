/**
 * A group as a participant of Kafka's transactions.
 *
 * Offsets that arrive after their transaction's marker would stay pending. A group does not remember finished transactions to prevent
 * that. Instead, each request asks the transaction's coordinator, and is refused if the marker comes while it does.
 */
import { PicoError } from "../../../lib/errors.ts";
import { TRANSACTION_STATE } from "../../streams/sessions/transaction-rule.ts";
import type { ClassicClaim } from "../classic/protocol.ts";
import { CHANGE_ALL, CONSUME, type GroupLookup } from "../coordinator/lookup.ts";
import {
  groupOfStream,
  groupStreamName,
  type OnApplied,
  type StagedOffsets,
  type TransactionalOffsetService,
} from "../core/group-service.ts";
import type { PendingCommit } from "../core/record-format.ts";
import { checkCommit } from "../membership/member-epochs.ts";

export interface GroupMarker {
  readonly producerId: string;
  readonly number: number;
  readonly isCommit: boolean;
}

export class TransactionalOffsets implements TransactionalOffsetService {
  readonly streamOfGroup = groupStreamName;
  readonly groupOfStream = groupOfStream;

  constructor(private readonly lookup: GroupLookup) {}

  async stage(group: string, { enlist, ...commit }: StagedOffsets, claim: ClassicClaim, onApplied?: OnApplied): Promise<void> {
    const coordinator = await (claim.generation < 0
      ? this.lookup.create(group, this.lookup.changeOf(commit.offsets.map(([streamId]) => streamId)))
      : this.lookup.find(group, CONSUME, undefined, claim.memberId));
    if (coordinator === null) throw new PicoError("illegal_generation", `there is no group ${JSON.stringify(group)}; join again`);
    using watch = coordinator.pending.watch(commit.producerId);
    const number = await enlist();
    await coordinator.respond((nowMs) => {
      if (number <= watch.endedNumber || number < (coordinator.pending.of(commit.producerId)?.number ?? 0))
        throw new PicoError("conflict", "the offsets arrived after their transaction had ended", { what: TRANSACTION_STATE });
      coordinator.checkNoMembers("http");
      if (coordinator.protocolOf(claim) !== "consumer") coordinator.classic.checkTransactionalCommit(claim, nowMs);
      else if (claim.generation >= 0 || claim.memberId !== "") checkCommit(coordinator.membership, claim, commit.offsets);
      coordinator.stageOffsets({ ...commit, number });
      coordinator.noteKafkaCommit();
    }, onApplied);
  }

  /** Resolves once the transaction has durably ended in the group. A repeated or older marker changes nothing. */
  async end(group: string, { producerId, number, isCommit }: GroupMarker): Promise<void> {
    const coordinator = await this.lookup.require(group, CHANGE_ALL);
    await coordinator.respond(() => {
      coordinator.pending.noteMarker(producerId, number);
      const pending = coordinator.pending.of(producerId);
      // An earlier transaction is still pending only if a restore has lost its marker.
      if (pending !== undefined && pending.number <= number) coordinator.endPending(pending, isCommit && pending.number === number);
    });
  }

  /** Those of the groups that are in this node's memory. */
  listPending(): (PendingCommit & { readonly group: string })[] {
    return this.lookup
      .loaded()
      .flatMap(({ pending, log }) => pending.all().map((commit) => ({ ...commit, group: groupOfStream(log.name) })));
  }
}
