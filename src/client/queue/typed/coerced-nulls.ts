/**
 * Rejects an undefined that would be misread. JSON turns it into null, and a coercing schema, such as `z.coerce.number()` or
 * `z.coerce.date()`, would read that null as 0 or as the year 1970. The check must happen before the value is stored, because a reader can
 * no longer tell such a null from a real one.
 */
import { invalidInput } from "../../core/arguments/input.ts";
import { toReturnedMember } from "../core/returned-values.ts";
import type { Schema } from "./schema.ts";
import { parse } from "./validation.ts";

const COERCED = "which is stored as null, and its schema would read that as another value";

/** Throws `bad_request` if a reader would misread this report or result. Any other mismatch is left to the reader, which can detect it. */
export function checkOutput(schema: Schema | undefined, value: unknown, subject: string): void {
  if (schema === undefined) return;
  let hasUndefinedElement = false;
  const json: string | undefined = JSON.stringify(value, function (this: Record<string, unknown>, name, member) {
    hasUndefinedElement ||= member === undefined && Array.isArray(this);
    return toReturnedMember(this, member, name);
  });
  if (json === undefined) checkUndefined(schema, subject);
  else if (hasUndefinedElement) checkElements(schema, value, JSON.parse(json), subject);
}

/**
 * Call it for an undefined value, which is stored as null. Throws `bad_request` if the schema rejects undefined, but would coerce the null
 * into some other value.
 */
export function checkUndefined(schema: Schema, subject: string): void {
  const ofNull = parse(schema, null, subject);
  const coercesNull = ofNull.problem === undefined && ofNull.value !== null;
  if (!coercesNull || parse(schema, undefined, subject).problem === undefined) return;
  throw invalidInput(`the ${subject} is undefined, ${COERCED}; give it a value, or make the schema optional`);
}

/** Throws if the schema would coerce the null that is stored for an undefined element of an array. */
function checkElements(schema: Schema, value: unknown, stored: unknown, subject: string): void {
  const parsed = parse(schema, stored, subject);
  if (parsed.problem !== undefined || !hasCoercedElement(value, stored, parsed.value)) return;
  throw invalidInput(`the ${subject} has an undefined element, ${COERCED}; remove the element, or make its schema nullable`);
}

/** Walks the three forms of a value together: as it was given, as it is stored, and as a reader parses it. */
function hasCoercedElement(given: unknown, stored: unknown, parsed: unknown): boolean {
  if (given === undefined) return stored === null && parsed !== null && parsed !== undefined;
  if (!hasMembers(given) || !hasMembers(stored) || !hasMembers(parsed)) return false;
  // A transform that removes elements has moved the others, so their positions say nothing.
  if (Array.isArray(stored) && stored.length !== parsed.length) return false;
  return Object.keys(stored).some((name) => hasCoercedElement(given[name], stored[name], parsed[name]));
}

function hasMembers(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null;
}
