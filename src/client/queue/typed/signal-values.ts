/**
 * The values of a typed queue's signals. A signal without a value is `true`, but a schema such as `z.void()` does not accept that. So for
 * a schema that rejects `true`, a stored `true` means that there is no value. A sender that does not know the schema can then send one too.
 */
import { emptySignalError } from "../job.ts";
import { checkUndefined } from "./coerced-nulls.ts";
import type { Schema } from "./schema.ts";
import { checkBeforeSending, parse, parseOptional, restoreUndefined } from "./validation.ts";

interface SignalSchema {
  readonly schema: Schema;
  readonly subject: string;
}

/** Returns what to store, or throws `bad_request`. `given` is empty if the caller has left the value out. */
export function signalToStore({ schema, subject }: SignalSchema, name: string, given: readonly unknown[]): unknown {
  const [value] = given;
  if (value !== undefined) {
    if (restoreUndefined(schema, value, subject) !== undefined) checkBeforeSending(schema, value, subject);
    return value;
  }
  const ofTrue = parse(schema, true, subject);
  if (ofTrue.problem === undefined && ofTrue.value === true) {
    // An undefined that is passed may be a missing field of a form, and must not become an approval.
    if (given.length > 0) throw emptySignalError(name, undefined);
    return true;
  }
  checkUndefined(schema, subject);
  if (restoreUndefined(schema, null, subject) !== undefined) checkBeforeSending(schema, null, subject);
  // A coercing schema would read `true` as another value, such as 1.
  return ofTrue.problem === undefined ? null : true;
}

/** Returns what the handler gets for a stored value. That is never undefined, which means a timeout. */
export function parseSignal({ schema, subject }: SignalSchema, stored: unknown, toError: (message: string) => Error): unknown {
  const accepts = (value: unknown): boolean => parse(schema, value, subject).problem === undefined;
  const lacksValue = (stored === true || stored === null) && !accepts(true) && (accepts(undefined) || accepts(null));
  const parsed = parseOptional(schema, lacksValue ? null : stored, subject, toError);
  if (parsed !== undefined) return parsed;
  return lacksValue ? true : null;
}
