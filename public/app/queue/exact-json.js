/** Reads JSON without rounding its numbers. */

/** Stored results and steps may be deep enough to overflow the stack. */
const DEPTH_MAX = 300;

/** Returns a value that `JSON.stringify` prints with the digits of each number as they were written. Very deep parts become "…". */
export function parseExactJson(text) {
  return JSON.parse(withoutDeepParts(text), keepDigits);
}

/** Older browsers give a reviver no context. */
function keepDigits(_member, value, context) {
  return typeof value === "number" && context !== undefined ? JSON.rawJSON(context.source) : value;
}

function withoutDeepParts(text) {
  const kept = [];
  let keptFrom = 0;
  let depth = 0;
  let isInString = false;
  for (let at = 0; at < text.length; at++) {
    const character = text[at];
    if (character === "\\") at += 1;
    if (character === '"') isInString = !isInString;
    if (isInString) continue;
    if (character === "[" || character === "{") {
      if (depth === DEPTH_MAX) kept.push(text.slice(keptFrom, at));
      depth += 1;
    } else if (character === "]" || character === "}") {
      depth -= 1;
      if (depth === DEPTH_MAX) keptFrom = at + 1;
    }
  }
  return [...kept, text.slice(keptFrom)].join('"…"');
}

/** Returns the text of each member of an object by name, with any white space around it. `text` must be a valid JSON object. */
export function memberTextsOf(text) {
  const members = new Map();
  let name = null;
  let start = text.indexOf("{") + 1;
  let depth = 0;
  let isInString = false;
  for (let at = start; at < text.length; at++) {
    const character = text[at];
    if (character === "\\") at += 1;
    if (character === '"') isInString = !isInString;
    if (isInString) continue;
    if (depth === 0 && character === ":") {
      name = JSON.parse(text.slice(start, at));
      start = at + 1;
    } else if (depth === 0 && (character === "," || character === "}")) {
      if (name !== null) members.set(name, text.slice(start, at));
      start = at + 1;
    } else if (character === "[" || character === "{") depth += 1;
    else if (character === "]" || character === "}") depth -= 1;
  }
  return members;
}
