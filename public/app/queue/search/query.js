/** Turns the text of the search box into filters, so that it means the same in every tab. */
import { isCondition } from "../../search/filter.js";

const EXACT_TERM = /^(id|key|parent):\s*(\S.*)$/s;
const OUTCOME_TERM = /^outcome:\s*(\S+)\s*(.*)$/s;
const OUTCOMES = ["succeeded", "dead", "cancelled", "purged", "duplicate", "lost"];
const SECOND_TERM = /\s(?:(?:id|key|parent|outcome):|\.\S+\s*[=<>~!])/;
/** A quoted string, which is left alone, or the place where a condition's path starts, as in `src/services/search/condition-parser.ts`. */
const STRING_OR_PATH_START = /(?<=[.=<>~]\s*)"(?:[^"\\]|\\.)*"|((?:^|\sand\s|&&)\s*)(?=\.|\[\d+\])/gi;

/** Returns the parameters for a list of jobs. A text also finds ids, because a job's id is one of its headers. */
export function listFilterOf(query) {
  const [, name, value] = EXACT_TERM.exec(query) ?? [];
  if (name === "parent") return { header: `pico-parent=${value}` };
  if (name !== undefined) return { [name]: value };
  return isCondition(query) ? { where: query } : { text: query };
}

/** Returns the parameters for a search of finished jobs, whose records have the job's body in the member `body`. */
export function finishedFilterOf(query) {
  const [, outcome, rest] = OUTCOME_TERM.exec(query) ?? [];
  if (outcome !== undefined) {
    const { where = [], ...others } = finishedFilterOf(rest);
    return { ...others, where: [equals("outcome", outcome.toLowerCase()), where].flat() };
  }
  const [, name, value] = EXACT_TERM.exec(query) ?? [];
  if (name === "key") return { key: value };
  if (name !== undefined) return { where: equals(name, value) };
  if (!isCondition(query)) return { text: query };
  return { where: query.replace(STRING_OR_PATH_START, (whole, start) => (start === undefined ? whole : `${start}.body`)) };
}

/** Returns advice on a query that may not mean what it seems to, or "". */
export function hintFor(query) {
  const [, outcome, rest = query] = OUTCOME_TERM.exec(query) ?? [];
  if (!isCondition(rest) && SECOND_TERM.test(rest)) return "Searches cannot be combined, except that outcome: may come first.";
  if (outcome !== undefined) {
    return OUTCOMES.includes(outcome.toLowerCase())
      ? "Jobs have an outcome only in the Finished tab."
      : `The outcomes are ${OUTCOMES.join(", ")}.`;
  }
  const word = query.replace(/^\.outcome\s*=+\s*|"/g, "").toLowerCase();
  return OUTCOMES.includes(word) ? `This looks in the jobs' bodies. For only the jobs that ended this way, use outcome:${word}` : "";
}

export function equals(member, text) {
  return `.${member} = ${JSON.stringify(text)}`;
}
