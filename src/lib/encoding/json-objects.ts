/** Replaces values within valid JSON, and leaves the rest of its text as it is. */

import { CLOSE_BRACE, COLON, OPEN_BRACE, QUOTE } from "./ascii.ts";
import { unquote, visitMembers } from "./json-text.ts";
import { END, JsonTokens } from "./json-tokens.ts";

export interface TextRange {
  readonly start: number;
  readonly end: number;
}

/**
 * Calls `visit` for each object, at any depth, that has a string as the value of one of the named members. It gets the ranges of those
 * strings, by name. The text is read once, however deeply it is nested.
 */
export function visitObjects(text: string, names: readonly string[], visit: (strings: ReadonlyMap<string, TextRange>) => void): void {
  const tokens = new JsonTokens(text);
  /** The strings of the open objects, by depth. */
  const open = new Map<number, Map<string, TextRange>>();
  let lastString: TextRange = { start: 0, end: 0 };
  let previous = END;
  for (let token = tokens.next(); token !== END; token = tokens.next()) {
    if (token === QUOTE) {
      const range = { start: tokens.start, end: tokens.end };
      const name = previous === COLON ? unquote(text.slice(lastString.start, lastString.end)) : null;
      if (name !== null && names.includes(name)) open.getOrInsertComputed(tokens.depth, () => new Map()).set(name, range);
      lastString = range;
    } else if (token === CLOSE_BRACE) {
      const strings = open.get(tokens.depth + 1);
      open.delete(tokens.depth + 1);
      if (strings !== undefined) visit(strings);
    }
    previous = token;
  }
}

/** Returns the ranges of the objects, at any depth, in which the named member is true. One within another is left out. */
export function findMarkedObjects(text: string, mark: string): TextRange[] {
  const tokens = new JsonTokens(text);
  const open: { readonly start: number; isMarked: boolean }[] = [];
  const found: TextRange[] = [];
  let lastString: TextRange = { start: 0, end: 0 };
  let previous = END;
  for (let token = tokens.next(); token !== END; token = tokens.next()) {
    const object = open.at(-1);
    if (token === OPEN_BRACE) open.push({ start: tokens.start, isMarked: false });
    else if (token === QUOTE) lastString = { start: tokens.start, end: tokens.end };
    else if (token === CLOSE_BRACE) {
      open.pop();
      if (object?.isMarked) {
        while ((found.at(-1)?.start ?? -1) > object.start) found.pop();
        found.push({ start: object.start, end: tokens.end });
      }
    } else if (object !== undefined && previous === COLON && text.startsWith("true", tokens.start)) {
      object.isMarked ||= unquote(text.slice(lastString.start, lastString.end)) === mark;
    }
    previous = token;
  }
  return found;
}

/** Returns the object with another JSON text as the value of this member. */
export function withMember(object: string, name: string, value: string): string {
  const ranges: TextRange[] = [];
  visitMembers(object, (each, start, end) => {
    if (each === name) ranges.push({ start, end });
  });
  return replaceRanges(object, ranges, value);
}

/** The ranges must not overlap. */
export function replaceRanges(text: string, ranges: readonly TextRange[], replacement: string): string {
  let replaced = "";
  let position = 0;
  for (const { start, end } of ranges.toSorted((left, right) => left.start - right.start)) {
    replaced += text.slice(position, start) + replacement;
    position = end;
  }
  return replaced + text.slice(position);
}
