/** Splits the text of the search box into terms such as `key:acme`, conditions and a text. A job must match all of them. */
import { isCondition } from "../../search/terms.js";

const STRING = String.raw`"(?:[^"\\]|\\.)*"`;
const NAME = "(?:id|key|parent|outcome)";
/** Strings are matched so that they are passed over. Only a first term may have a space after its colon, which is common in errors. */
const STRING_OR_TERM = new RegExp(String.raw`${STRING}|(?:^(${NAME}):\s*|(?<=\s)(${NAME}):)(${STRING}(?=\s|$)|\S+)`, "gi");
const STRING_OR_CONDITION = new RegExp(
  String.raw`${STRING}|(?<=\s)((?:\.[\p{L}_@"]|\[\d+\])[^\s=!<>~]*(?:\s*!?[=<>~]|\s+(?:not\s+)?in\s*[(\[]))`,
  "giu",
);
/** A value needs no quotes, and may have spaces. So a text can follow only a value whose end is clear. */
const TEXT_AFTER_VALUE = new RegExp(
  String.raw`^((?:${STRING}|[^"])*(?:[=<>]\s*(?:-?[\d.]+|true|false|null)|[=<>~]\s*${STRING}|\sin\s*\((?:${STRING}|[^")])*\)))\s+(?!(?:and|or)\b|[&|\s])([^=<>~]+)$`,
  "i",
);
const WHOLE_STRING = new RegExp(`^${STRING}$`);

/** Returns `{ terms, conditions, text, problem }`. `terms` has the values by name. A query with a `problem` must not be searched for. */
export function parseQuery(query) {
  const terms = {};
  const others = [];
  let problem = null;
  let start = 0;
  for (const { 0: whole, 1: firstName, 2: typedName = firstName, 3: given, index } of query.matchAll(STRING_OR_TERM)) {
    const name = typedName?.toLowerCase();
    const before = query.slice(start, index).trim();
    const isValueOfCondition = /[=<>~]$/.test(before) && splitCondition(before).condition !== "";
    if (name === undefined || isValueOfCondition) continue;
    const value = unquote(given);
    if (value === "") problem = `${name}: has no value. Give one, or leave the term out.`;
    if (name in terms && terms[name] !== value) problem = `A job has only one ${name}. Search for each in turn.`;
    terms[name] = value;
    others.push(before);
    start = index + whole.length;
  }
  const parts = [...others, query.slice(start).trim()].map(splitCondition);
  const texts = parts.flatMap((part) => part.texts).filter((text) => text !== "");
  return { terms, conditions: parts.flatMap(({ condition }) => condition || []), text: texts.map(readText).join(" "), problem };
}

function splitCondition(part) {
  const start = isCondition(part) ? 0 : [...part.matchAll(STRING_OR_CONDITION)].find(([, path]) => path !== undefined)?.index;
  if (start === undefined) return { condition: "", texts: [part] };
  const rest = part.slice(start);
  const [, condition = rest, after = ""] = TEXT_AFTER_VALUE.exec(rest) ?? [];
  return { condition, texts: [part.slice(0, start).trim(), after] };
}

/** The quotes of a single word stay, so that `"7"` finds that string in JSON. */
function readText(text) {
  const inner = unquote(text);
  return /\S\s+\S|[:=<>~]/.test(inner) ? inner : text;
}

function unquote(text) {
  return WHOLE_STRING.test(text) ? text.slice(1, -1).replace(/\\(["\\])/g, "$1") : text;
}

/** Returns the id of a query such as `id:order-7`, or null if the query has anything else. */
export function onlyIdOf(query) {
  const { terms, conditions, text } = parseQuery(query);
  return Object.keys(terms).join() === "id" && conditions.length === 0 && text === "" ? terms.id : null;
}
