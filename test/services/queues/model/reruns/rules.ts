/**
 * What a rerun keeps, and which children a redrive takes along. Both follow from a job's records alone, as `GET /steps?marks=true` lists
 * them. The model, the simulator and the generated handlers share these rules, which use no code of the server.
 */

const OUTCOMES = ["step", "failed"];
const STARTS = ["wait", "sleep"];
const ENDS = ["signal", "elapsed"];
/** A round for redriven children, and the record of a list that is sent in parts, belong to the call that they are named after. */
const CALL_SUFFIX = / \((redriven|partial) \d+\)$/;
const PARTIAL_SUFFIX = / \(partial \d+\)$/;

export function isOfCall({ type }) {
  return type === "call" || type === "ended";
}

/** The name that the handler has passed. */
export function nameOf(record) {
  return isOfCall(record) ? record.name.replace(CALL_SUFFIX, "") : record.name;
}

/** The names from which the job can be rerun, in the order of its records. */
export function listedNames(records) {
  return [...new Set(records.filter(({ type }) => [...OUTCOMES, "call", ...STARTS].includes(type)).map(nameOf))];
}

function positionOf(records, types, name) {
  return records.findIndex((record) => types.includes(record.type) && record.name === name);
}

/** The position of the record with which a sleep or a wait had both its start and its end, or infinity. */
function positionOfWake(records, name) {
  const positions = [positionOf(records, STARTS, name), positionOf(records, ENDS, name)];
  return positions.includes(-1) ? Number.POSITIVE_INFINITY : Math.max(...positions);
}

/** The position of the end of this call record's last child, or infinity. */
function positionOfLastEnd(records, call) {
  const isEndOf = (index) => (record) => record.type === "ended" && record.name === call.name && record.value.index === index;
  const positions = call.value.refs.map((_ref, index) => records.findIndex(isEndOf(index)));
  return positions.includes(-1) ? Number.POSITIVE_INFINITY : Math.max(records.indexOf(call), ...positions);
}

/**
 * The calls that still wait for a child. Nothing waits for a partial list if the whole list is stored too, so it gets no ends.
 * That happens if two deliveries send the same children at once: the one that comes second stores its references as a partial list.
 */
export function openCalls(records) {
  const calls = records.filter(({ type }) => type === "call");
  const isReplaced = (call) => PARTIAL_SUFFIX.test(call.name) && calls.some(({ name }) => name === nameOf(call));
  return calls.filter((call) => !isReplaced(call) && positionOfLastEnd(records, call) === Number.POSITIVE_INFINITY);
}

/** The position of the first record of `from`, or of anything within it. A signal may have come long before its wait. */
function positionOfCut(records, from) {
  const isWithin = (record) => {
    if (nameOf(record) === from) return true;
    if (record.outer === undefined) return false;
    return isWithin(records.find(({ type, name }) => OUTCOMES.includes(type) && name === record.outer) ?? { name: record.outer });
  };
  return records.findIndex((record) => record.type !== "signal" && !isOfAttempts(records, record) && isWithin(record));
}

/** Whether the record only leads to another attempt of a step. */
function isOfAttempts(records, { type, name }) {
  return type === "retry" || type === "reopened" || (type === "elapsed" && positionOf(records, STARTS, name) === -1);
}

/** Returns those of the records that a rerun keeps. Without `from` it starts at the top. */
export function keptRecords(records, from) {
  const cut = from === undefined ? 0 : positionOfCut(records, from);
  const earlierCalls = records.slice(0, cut).filter(isOfCall).map(nameOf);
  const isKept = (record, position) => {
    if (record.type === "step") return position < cut;
    if (record.type === "failed") return position < cut && positionOf(records.slice(position), ["reopened"], record.name) === -1;
    if (isOfAttempts(records, record)) return false;
    if (isOfCall(record)) return earlierCalls.includes(nameOf(record));
    const isReached = positionOf(records, STARTS, record.name) >= 0;
    return !isReached || positionOfWake(records, record.name) < cut;
  };
  // A step that may have lost a race keeps the record of its first attempt.
  const isOvertaken = ({ name }, position) =>
    position < cut &&
    position === positionOf(records, ["retry"], name) &&
    !records.some((other, at) => other.name === name && isKept(other, at)) &&
    records.some((other, at) => at > position && [...ENDS, "ended", "failed"].includes(other.type) && isKept(other, at));
  return records.filter((record, position) => isKept(record, position) || isOvertaken(record, position));
}

/** Returns the records with which the new job starts. `seen` is a position, so it must still come after the same records. */
export function recordsAfterRerun(records, from) {
  const kept = keptRecords(records, from);
  const renumber = (seen) => kept.filter((record) => records.indexOf(record) < seen).length;
  return kept.map((record) => (record.seen === undefined ? record : { ...record, seen: renumber(record.seen) }));
}

/**
 * Says whether a parent has "gone on" without the dead children of this call, or "still needs" them. The rule leaves some cases "open",
 * such as that of a wait which began before the handler had heard of the death.
 */
export function standingOf(records, name) {
  const parts = records.filter((record) => record.type === "call" && nameOf(record) === name);
  const calledAt = records.indexOf(parts[0]);
  const isOwnWork = (record) => ["step", "call", ...STARTS].includes(record.type) && record.name === nameOf(record);
  const workAfter = (position) => records.filter((record, at) => at > position && isOwnWork(record));

  const lastEndAt = Math.max(...parts.map((part) => positionOfLastEnd(records, part)));
  if (workAfter(lastEndAt).some(({ type, seen }) => type === "step" || seen > lastEndAt)) return "gone on";
  const wakes = records.filter(({ type }) => STARTS.includes(type)).map((start) => positionOfWake(records, start.name));
  const { seen: seenByCall } = parts.at(-1);
  if (wakes.some((wokenAt) => wokenAt >= seenByCall && wokenAt < positionOfLastEnd(records, parts[0]))) return "gone on";
  if (workAfter(-1).some(({ seen }) => seen > seenByCall)) return "gone on";

  const hasWorkAfterSignal = records.some(({ type }, at) => type === "signal" && at > calledAt && workAfter(at).length > 0);
  return hasWorkAfterSignal || workAfter(positionOfLastEnd(records, parts[0])).length > 0 ? "open" : "still needs";
}

/**
 * Says whether a rerun needs `force`: "yes" if it starts at a failure, keeps earlier work and forgets later work, and "no" if one of the
 * three is plainly missing. The other cases are left "open", such as a rerun from a sleep just before the failure.
 */
export function needsForce(records, from) {
  const isWork = ({ type }) => type === "step" || type === "call";
  const kept = keptRecords(records, from);
  const forgotten = records.filter((record) => !kept.includes(record));
  const hasResult = (call, index) =>
    records.some(({ type, name, value }) => type === "ended" && name === call.name && value.index === index && value.end.type === "result");
  const lacksResult = (record) => record.type === "call" && !record.value.refs.every((_ref, index) => hasResult(record, index));
  const isTimeout = ({ type, name }) => type === "elapsed" && positionOf(records, ["wait"], name) >= 0;
  const isFailure = (record) => record.type === "failed" || isTimeout(record) || lacksResult(record);
  const forgetsWork = forgotten.some((record) => isWork(record) || record.type === "failed");
  if (!kept.some(isWork) || !forgetsWork || !forgotten.some(isFailure)) return "no";

  const ofFrom = forgotten.filter((record) => nameOf(record) === from);
  const last = ofFrom.at(-1);
  const isAbandonedCall = last !== undefined && ofFrom.filter(({ type }) => type === "call").length === 1 && ofFrom.some(lacksResult);
  const hasFailed =
    last?.type === "failed" || (last !== undefined && isTimeout(last)) || (isAbandonedCall && standingOf(records, from) === "gone on");
  const hasLaterStep = records.slice(records.indexOf(last) + 1).some(({ type }) => type === "step");
  return hasFailed && hasLaterStep && kept.some(({ type }) => type === "step") ? "yes" : "open";
}
