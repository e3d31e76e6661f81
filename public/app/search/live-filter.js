/** Filters a live tail by asking the node which of its records match, one request at a time. */
import { element, setText } from "../dom.js";
import { errorMessage } from "../requests.js";
import { keepMatches } from "./api.js";
import { makeFilterForm } from "./filter.js";

const WAITING_RECORDS_MAX = 50_000;
const PAUSE_MS = 250;

/** Returns `{ nodes, add(records) }`. A change of the filter also applies to the rows in `list`. */
export function makeLiveFilter({ name, segment, filter, signal }, list, onMatches) {
  const problem = element("p", { class: "form-problem", role: "alert" });
  // The count in a message concerns only the last few records.
  const onOmission = ({ message }) => setText(problem, `Some records were not searched${message.slice(message.indexOf(":"))}`);
  const keep = async (records) => {
    const { terms } = filter;
    return terms === null ? records : keepMatches(records, { name, segment, terms, signal, onOmission });
  };
  let waiting = [];
  let turn = Promise.resolve();
  const enqueue = (task) => {
    turn = turn.then(task).catch((error) => setText(problem, `Some records were not searched: ${errorMessage(error)}`));
  };
  const filterRows = async () => {
    setText(problem, "");
    const rows = [...list.querySelectorAll(".record")];
    const matches = new Set(await keep(rows.map(({ record }) => record)));
    for (const row of rows) row.hidden = !matches.has(row.record);
  };
  const filterWaiting = async () => {
    if (filter.terms !== null) await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
    onMatches(await keep(waiting.splice(0)));
  };
  const add = (records) => {
    if (waiting.length === 0) enqueue(filterWaiting);
    if (waiting.length < WAITING_RECORDS_MAX) waiting = waiting.concat(records);
    else setText(problem, "Some records were not searched, because they arrived too fast.");
  };
  return { nodes: [makeFilterForm(filter, { isLive: true, onChange: () => enqueue(filterRows) }), problem], add };
}
