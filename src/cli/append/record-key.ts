/** Takes a record's key from a field of its JSON value. */
import { keyOfField } from "../../services/values/record-fields.ts";
import { InvalidInput } from "./invalid-input.ts";

/** The same key for every record (null for no key), or the field that holds each record's key. */
export type KeySource = { readonly fixed: string | null } | { readonly field: string };

/** Where a value is in the input. */
export interface LineRange {
  readonly firstLine: number;
  readonly lastLine: number;
}

/** Throws `InvalidInput` unless the field has a string, a number or a boolean, or is optional. `text` must be valid JSON. */
export function keyOfValue(text: string, field: string, lines: LineRange): string | null {
  return keyOfField(text, field, (problem) => invalidValue(lines, problem));
}

/** `problem` continues a sentence about the value. */
export function invalidValue({ firstLine, lastLine }: LineRange, problem: string): InvalidInput {
  const subject = firstLine === lastLine ? `line ${lastLine}` : `the value on lines ${firstLine} to ${lastLine}`;
  return new InvalidInput(`${subject} ${problem}`, { kind: "skip", lastLine });
}
