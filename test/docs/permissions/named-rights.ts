/** Reads a refusal as its reader would, to find what to grant. */
import type { Matcher } from "../../../src/domain/auth/matcher.ts";
import { PERMISSIONS, type Permission } from "../../../src/domain/auth/scope.ts";

export interface NamedRights {
  readonly ops: readonly Permission[];
  readonly streams: readonly Matcher[];
}

/** `text` may have the message as it is, or quoted in JSON. */
export function rightsNamedIn(text: string): NamedRights {
  const words = new Set(text.matchAll(/the operations? (\w+(?: and \w+)*)/g).flatMap(([, list = ""]) => list.split(" and ")));
  const streams = text
    .matchAll(/the (stream|prefix) \\*"([^"\\]+)\\*"/g)
    .map(([, kind, name = ""]): Matcher => (kind === "stream" ? { exact: name } : { prefix: name }));
  return { ops: PERMISSIONS.filter((op) => words.has(op)), streams: [...streams] };
}

export function flagsFor({ ops, streams }: NamedRights): string[] {
  return [
    ...ops.map((op) => `--op ${op}`),
    ...streams.map((each) => ("prefix" in each ? `--prefix ${each.prefix}` : `--stream ${each.exact}`)),
  ];
}
