/** The node's time, from the `Date` headers of its responses. The browser's own clock may be minutes off. */

/** The header has whole seconds, and a response takes time to arrive. So a smaller difference says nothing. */
const TOLERANCE_MS = 5000;

let offsetMs = 0;

export function nodeNowMs() {
  return Date.now() + offsetMs;
}

export function noteNodeTime(headers) {
  const sentAtMs = Date.parse(headers.get("date"));
  if (Math.abs(sentAtMs - nodeNowMs()) > TOLERANCE_MS) offsetMs = sentAtMs - Date.now();
}
