/**
 * The state machine's transition function. It is synchronous and uses no clock (times come from the log row), configuration or
 * randomness, so every node derives the same state from the same log. The constants it depends on
 * (`STREAM_IDS_PER_RESERVATION`) are part of the command version.
 *
 * Invariants:
 * - Rows are applied in index order, without gaps.
 * - A command whose precondition fails changes nothing. The one exception is `acquire_stream`, which deletes an expired stream.
 * - Commands from an unknown, fenced or ended registration change nothing.
 * - Each batch of a registration takes effect once, even if the log contains it twice.
 */

import { unreachable } from "../../lib/assert.ts";
import { type RegistrationName, sameRegistration } from "../../lib/identity/registration.ts";
import type { Command, Outcome } from "../commands/command.ts";
import { done, rejected } from "../commands/outcome.ts";
import type { MetadataState } from "../tables/state.ts";
import { applyGcHold, applyRaiseIds } from "./cluster.ts";
import { applySetContentType } from "./content-type.ts";
import type { ApplyContext } from "./context.ts";
import { applyFailFile, applyFinishFile, applyFlushFiles, applyPlanFile, applySetFiles } from "./files.ts";
import { applyEnd, applyFence, applyRegister, applyRemoveNode, applyReserveIds, applyResize } from "./node.ts";
import { applyCommit, applyCompact, applyDestroy, applyPrepare, applyRemove } from "./object.ts";
import { applyAcquire, applyFinishTransfer, applyHandOver, applyRelease, applyStartTransfer } from "./ownership.ts";
import { applyClosePayloads, applyForgetPayloads, applyMarkPayloadsSwept, applyNotePayloads } from "./payload.ts";
import { applyRequestReshape, applyReshape, applySkipReshape } from "./reshape.ts";
import { applyRetentionTrim, applySetRetention } from "./retention.ts";
import { applyCreate, applyDelete, applyExpire, applyTrim } from "./stream.ts";
import { applyIssueToken, applyRevokeToken } from "./token.ts";
import { applyCloseSegment, applyConfigureTopic, applyCreateTopic, applyGrowTopic, applyMarkTopic, applyRemoveSegment } from "./topic.ts";

/** A log row with its payload decoded. */
export interface CommandRow {
  readonly index: number;
  readonly atMs: number;
  readonly rowId: string;
  readonly proposer: RegistrationName;
  /** Sequence number of the batch within its registration, from 0. */
  readonly batch: number;
  /** Command version required to read the batch. */
  readonly version: number;
  readonly commands: readonly Command[];
}

/** Applies the row and returns one outcome per command. */
export function apply(state: MetadataState, row: CommandRow): readonly Outcome[] {
  state.beginRow(row.index, row.rowId, row.atMs, row.version);
  const outcomes = applyBatch(state, row);
  state.endRow();
  return outcomes;
}

/** Whether the row duplicates its registration's last applied batch. Applying a duplicate only advances the index. */
export function isRepeat(state: MetadataState, row: Pick<CommandRow, "proposer" | "batch">): boolean {
  return state.registration(row.proposer)?.lastBatch === row.batch;
}

function applyBatch(state: MetadataState, row: CommandRow): readonly Outcome[] {
  const before = state.registration(row.proposer);
  if (before !== null) {
    // A delayed retry can be inserted again if the original row has already been truncated.
    if (row.batch === before.lastBatch) return before.lastOutcomes;
    if (before.state !== "live") return row.commands.map(() => rejected("proposer_dead"));
    if (row.batch !== before.lastBatch + 1) return row.commands.map(() => rejected("batch_order"));
  }
  const outcomes = row.commands.map((command) => applyCommand(state, row, command));
  const after = state.registration(row.proposer);
  if (after !== null) state.putRegistration({ ...after, lastBatch: row.batch, lastOutcomes: outcomes });
  return outcomes;
}

function applyCommand(state: MetadataState, row: CommandRow, command: Command): Outcome {
  const { index, atMs } = row;
  if (command.type === "register") {
    const isOwn = sameRegistration(command.node, row.proposer) && row.batch === 0;
    return isOwn ? applyRegister(state, atMs, command) : rejected("proposer_dead");
  }
  const proposer = state.registration(row.proposer);
  if (proposer === null || proposer.state !== "live") return rejected("proposer_dead");
  const context: ApplyContext = { state, index, atMs, proposer };
  switch (command.type) {
    case "fence":
      return applyFence(context, command);
    case "end":
      return applyEnd(context, command);
    case "resize":
      return applyResize(context, command);
    case "remove_node":
      return applyRemoveNode(context, command);
    case "reserve_ids":
      return applyReserveIds(context);
    case "enable_kafka":
      return done();
    case "hold_removal":
      return applyGcHold(context, command);
    case "raise_ids":
      return applyRaiseIds(context, command);
    case "create_stream":
      return applyCreate(context, command);
    case "delete_stream":
      return applyDelete(context, command);
    case "expire_stream":
      return applyExpire(context, command);
    case "trim_stream":
      return applyTrim(context, command);
    case "set_content_type":
      return applySetContentType(context, command);
    case "set_retention":
      return applySetRetention(context, command);
    case "trim_for_retention":
      return applyRetentionTrim(context, command);
    case "acquire_stream":
      return applyAcquire(context, command);
    case "release_stream":
      return applyRelease(context, command);
    case "hand_over_stream":
      return applyHandOver(context, command);
    case "start_transfer":
      return applyStartTransfer(context, command);
    case "finish_transfer":
      return applyFinishTransfer(context, command);
    case "create_topic":
      return applyCreateTopic(context, command);
    case "grow_topic":
      return applyGrowTopic(context, command);
    case "configure_topic":
      return applyConfigureTopic(context, command);
    case "mark_topic":
      return applyMarkTopic(context, command);
    case "request_reshape":
      return applyRequestReshape(context, command);
    case "skip_reshape":
      return applySkipReshape(context, command);
    case "reshape":
      return applyReshape(context, command);
    case "close_segment":
      return applyCloseSegment(context, command);
    case "remove_segment":
      return applyRemoveSegment(context, command);
    case "note_payloads":
      return applyNotePayloads(context, command);
    case "close_payloads":
      return applyClosePayloads(context, command);
    case "mark_payloads_swept":
      return applyMarkPayloadsSwept(context, command);
    case "forget_payloads":
      return applyForgetPayloads(context, command);
    case "set_files":
      return applySetFiles(context, command);
    case "flush_files":
      return applyFlushFiles(context, command);
    case "plan_file":
      return applyPlanFile(context, command);
    case "finish_file":
      return applyFinishFile(context, command);
    case "fail_file":
      return applyFailFile(context, command);
    case "issue_token":
      return applyIssueToken(context, command);
    case "revoke_token":
      return applyRevokeToken(context, command);
    case "prepare_objects":
      return applyPrepare(context, command);
    case "commit":
      return applyCommit(context, command);
    case "compact":
      return applyCompact(context, command);
    case "destroy_objects":
      return applyDestroy(context, command);
    case "remove_objects":
      return applyRemove(context, command);
    default:
      return unreachable(command);
  }
}
