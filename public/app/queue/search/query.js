/** Turns the text of the search box into filters, so that it means the same in every tab. */
import { parseQuery } from "./query-parser.js";

const OUTCOMES = ["succeeded", "dead", "cancelled", "purged", "duplicate", "taken", "lost"];
/** A quoted string, which is left alone, or the place where a condition's path starts, as in `src/services/search/condition-parser.ts`. */
const STRING_OR_PATH_START = /(?<=[.=<>~(,[]\s*)"(?:[^"\\]|\\.)*"|((?:^|\sand\s|&&)\s*)(?=\.|\[\d+\])/gi;

/** Returns why no job in any tab can match the query, or null if one can. */
export function problemOf(query) {
  const { terms, problem } = parseQuery(query);
  const { outcome } = terms;
  if (problem !== null || outcome === undefined || OUTCOMES.includes(outcome.toLowerCase())) return problem;
  return `No job has the outcome "${outcome}". The outcomes are ${OUTCOMES.join(", ")}.`;
}

/** Returns the parameters for a list of jobs in that state, or null if none can match. A text also finds ids, which are headers. */
export function listFilterOf(query, state) {
  if (problemOf(query) !== null) return null;
  const { outcome, ...filter } = keptFilterOf(query);
  const hasOtherOutcome = outcome !== undefined && (state !== "dead" || outcome !== "dead");
  return hasOtherOutcome ? null : filter;
}

/** Like `listFilterOf`, for the finished jobs that the queue keeps. */
export function keptFilterOf(query) {
  if (problemOf(query) !== null) return null;
  const { terms, conditions, text } = parseQuery(query);
  const { id, key, parent, outcome } = terms;
  return withoutEmpty({ id, key, header: parent && `pico-parent=${parent}`, outcome: outcome?.toLowerCase(), where: conditions, text });
}

/** Like `listFilterOf`, for a stream of finished jobs, whose records have the job's body in the member `body`. */
export function finishedFilterOf(query) {
  if (problemOf(query) !== null) return null;
  const { terms, conditions, text } = parseQuery(query);
  const { key, ...members } = terms;
  const onMembers = Object.entries(members).map(([name, value]) => equals(name, name === "outcome" ? value.toLowerCase() : value));
  return withoutEmpty({ key, where: [...onMembers, ...conditions.map(onBody)], text });
}

function onBody(condition) {
  return condition.replace(STRING_OR_PATH_START, (whole, start) => (start === undefined ? whole : `${start}.body`));
}

function withoutEmpty(filter) {
  return Object.fromEntries(Object.entries(filter).filter(([, value]) => value?.length > 0));
}

/** Returns a query's problem, how one with several parts is read, advice on one that may not mean what it seems to, or "". */
export function hintFor(query) {
  const problem = problemOf(query);
  if (problem !== null) return problem;
  const { terms, conditions, text } = parseQuery(query);
  const outcome = terms.outcome?.toLowerCase();
  const parts = [...Object.entries(terms).map(([name, value]) => `the ${name} "${value}"`), ...conditions];
  if (text !== "") parts.push(`the text "${text}"`);
  const sentences = [];
  if (parts.length > 1) sentences.push(`This finds the jobs with ${parts.join(" and ")}.`);
  if (outcome === "dead") sentences.push("The Finished tab also has the deaths of jobs that were redriven.");
  else if (outcome !== undefined) sentences.push("Jobs have this outcome only in the Finished tab.");
  if (sentences.length > 0) return sentences.join(" ");
  const word = query.replace(/^\.outcome\s*=+\s*|"/g, "").toLowerCase();
  return OUTCOMES.includes(word) ? `This looks in the jobs' bodies. For only the jobs that ended this way, use outcome:${word}` : "";
}

/** Returns advice for a query that has found nothing, or "". */
export function adviceWithoutMatches(query) {
  return quotingAdviceFor(query) || pastedErrorAdviceFor(query);
}

/** `summarizeError` joins the parts of an error with these separators, so its line is not in the stored text. */
function pastedErrorAdviceFor(query) {
  const parts = parseQuery(query)
    .text.split(/[:;] | ?… ?/)
    .filter(Boolean);
  return parts.length < 2 ? "" : `A row shows a summary of its error, so search for one part of it, such as: ${parts.at(-1)}`;
}

/** The query's terms may have been meant as one value or text. */
function quotingAdviceFor(query) {
  const hasTerms = Object.keys(parseQuery(query).terms).length > 0;
  const [, typedName, value = query] = /^(id|key|parent|outcome):\s*(.*)$/i.exec(query) ?? [];
  const name = typedName?.toLowerCase();
  if (!hasTerms || !/\s/.test(value) || value.startsWith('"') || name === "parent" || name === "outcome") return "";
  const quoted = `"${value.replace(/["\\]/g, "\\$&")}"`;
  return name === undefined ? `If this is one text, search for ${quoted}` : `If this is one ${name}, search for ${name}:${quoted}`;
}

export function equals(member, text) {
  return `.${member} = ${JSON.stringify(text)}`;
}
