/** Searches, which the nodes run. */
import { sendForJson, waitingOutLimits } from "../requests.js";
import { encodeName, encodeQuery } from "../routes.js";
import { timeParameter, WRITE_TIMEOUT_MS } from "../streams-api.js";

/** Returns the next part of a search as `{ records, searched, total, skipped, omissions, next }`. Waits while the token is over a limit. */
export async function searchPage(name, parameters, signal) {
  const path = `/pico/_sys/search${encodeName(name)}${encodeQuery(parameters)}`;
  return (await waitingOutLimits(() => sendForJson(path, { signal, timeoutMs: WRITE_TIMEOUT_MS }))).value;
}

/** Returns the link from which the browser downloads all matches of a search. It needs no header, and holds no stored token. */
export async function requestMatchesLink(name, parameters) {
  const { value } = await sendForJson(`/pico/_sys/matches${encodeName(name)}${encodeQuery(parameters)}`, { method: "POST" });
  return `/pico${value.url}`;
}

/** Returns those of `records` that match, by searching the time that they span. `onOmission` hears of those that could not be read. */
export async function keepMatches(records, { name, segment, terms, signal, onOmission }) {
  if (records.length === 0) return records;
  const positionOf = (record) => `${record.segment ?? segment ?? 0}:${record.seq}`;
  const times = records.map(({ timestamp }) => timestamp).sort((left, right) => left - right);
  const range = { since: timeParameter(times[0]), until: timeParameter(times.at(-1) + 1), count: 5000 };
  const mismatches = new Set(records.map(positionOf));
  for (let cursor = ""; cursor !== null; ) {
    const page = await searchPage(name, { ...terms, ...range, segment, cursor }, signal);
    for (const record of page.records) mismatches.delete(positionOf(record));
    // The records of a live tail are all before any open transaction.
    for (const omission of page.omissions) if (omission.reason !== "open_transaction") onOmission(omission);
    cursor = page.next;
  }
  return records.filter((record) => !mismatches.has(positionOf(record)));
}
