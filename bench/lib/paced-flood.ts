/**
 * Appends at a fixed rate, whatever the responses are. Prints how many requests it sent after the lead time, and how many were accepted.
 *
 *   bun paced-flood.ts URL TOKEN PER_SECOND BODY_BYTES LEAD_MS DURATION_MS
 */
const IN_FLIGHT_MAX = 128;

const [url = "", token, ...numbers] = process.argv.slice(2);
const [perSecond = 0, bodyBytes = 0, leadMs = 0, durationMs = 0] = numbers.map(Number);
const request = { method: "POST", headers: { authorization: `Bearer ${token}` }, body: new Uint8Array(bodyBytes) };
const counts = { sent: 0, accepted: 0 };
const inFlight = new Set<Promise<unknown>>();

async function append(isCounted: boolean): Promise<void> {
  const response = await fetch(url, request);
  await response.bytes();
  if (!response.ok && response.status !== 429) throw new Error(`an append got ${response.status}`);
  if (!isCounted) return;
  counts.sent += 1;
  if (response.ok) counts.accepted += 1;
}

const startedMs = performance.now();
for (let started = 0, elapsedMs = 0; elapsedMs < leadMs + durationMs; elapsedMs = performance.now() - startedMs) {
  for (; started < (elapsedMs * perSecond) / 1000 && inFlight.size < IN_FLIGHT_MAX; started++) {
    const appending: Promise<unknown> = append(elapsedMs >= leadMs).then(() => inFlight.delete(appending));
    inFlight.add(appending);
  }
  await Bun.sleep(1);
}
await Promise.all(inFlight);
console.log(JSON.stringify(counts));

export {};
