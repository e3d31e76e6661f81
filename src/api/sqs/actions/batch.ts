/** What the three batch actions share. Each single action is a batch of one entry, whose failure fails the request. */
import { SqsError } from "../wire/errors.ts";
import type { Input } from "../wire/input.ts";
import type { Output } from "../wire/protocol.ts";

export const BATCH_ENTRIES_MAX = 10;

/** The result of one entry. */
export type Outcome<Value = Output> = Value | SqsError;

export function isEntryId(id: string): boolean {
  return /^[\w-]{1,80}$/.test(id);
}

export function readEntries(input: Input, action: string): Input[] {
  const entries = input.structures("Entries");
  if (entries.length === 0) throw new SqsError("EmptyBatchRequest", `There should be at least one ${action}RequestEntry in the request.`);
  if (entries.length > BATCH_ENTRIES_MAX) {
    const message = `Maximum number of entries per request are ${BATCH_ENTRIES_MAX}. You have sent ${entries.length}.`;
    throw new SqsError("TooManyEntriesInBatchRequest", message);
  }
  const ids = entries.map((entry) => entry.text("Id") ?? "");
  if (!ids.every(isEntryId)) {
    const message =
      "A batch entry id can only contain alphanumeric characters, hyphens and underscores. It can be at most 80 letters long.";
    throw new SqsError("InvalidBatchEntryId", message);
  }
  const repeated = ids.find((id, at) => ids.indexOf(id) !== at);
  if (repeated !== undefined) throw new SqsError("BatchEntryIdsNotDistinct", `Id ${repeated} repeated.`);
  return entries;
}

export function outcomeOf<Value>(read: () => Value): Outcome<Value> {
  try {
    return read();
  } catch (error) {
    if (error instanceof SqsError) return error;
    throw error;
  }
}

export function isSuccess<Value>(outcome: Outcome<Value>): outcome is Value {
  return !(outcome instanceof SqsError);
}

export function singleResult([outcome = {}]: readonly Outcome[]): Output {
  if (outcome instanceof SqsError) throw outcome;
  return outcome;
}

export function batchResult(entries: readonly Input[], outcomes: readonly Outcome[]): Output {
  const Successful: Output[] = [];
  const Failed: Output[] = [];
  for (const [at, outcome] of outcomes.entries()) {
    const Id = entries[at]?.text("Id") ?? "";
    if (outcome instanceof SqsError) Failed.push({ Id, SenderFault: true, Code: outcome.code, Message: outcome.message });
    else Successful.push({ Id, ...outcome });
  }
  return { Successful, Failed };
}
