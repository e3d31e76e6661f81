/** Filters a live tail by asking the node which of its records match, one request at a time. */
import { element, setText } from "../dom.js";
import { errorMessage } from "../requests.js";
import { keepMatches } from "./api.js";
import { makeFilterForm } from "./filter.js";

const WAITING_RECORDS_MAX = 50_000;
const PAUSE_MS = 250;

/** Returns `{ nodes, add(records) }`. It passes the records on to `rows` (`live-rows.js`), and filters those again if the filter changes. */
export function makeLiveFilter({ name, segment, filter, signal }, rows) {
  const problem = element("p", { class: "form-problem", role: "alert" });
  const showProblem = (text) => setText(problem, `Some records were not searched${text}`);
  // The count in a message concerns only the last few records.
  const onOmission = ({ message }) => showProblem(message.slice(message.indexOf(":")));
  const keep = async (records) => {
    try {
      const { terms } = filter;
      return terms === null ? records : await keepMatches(records, { name, segment, terms, signal, onOmission });
    } catch (error) {
      showProblem(`: ${errorMessage(error)}`);
      return [];
    }
  };
  let waiting = [];
  let turn = Promise.resolve();
  const enqueue = (task) => {
    turn = turn.then(task);
  };
  const filterAgain = () => {
    setText(problem, "");
    return rows.filterAgain(keep);
  };
  const filterWaiting = async () => {
    if (filter.hasTerms) await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
    const records = waiting.splice(0);
    rows.add(records, await keep(records));
  };
  const add = (records) => {
    if (waiting.length === 0) enqueue(filterWaiting);
    waiting = waiting.concat(records);
    if (waiting.length <= WAITING_RECORDS_MAX) return;
    waiting = waiting.slice(-WAITING_RECORDS_MAX);
    showProblem(", because they arrived too fast.");
  };
  return { nodes: [makeFilterForm(filter, { isLive: true, onChange: () => enqueue(filterAgain) }), problem], add };
}
