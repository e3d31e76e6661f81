/** The requests of a subscription's worker. */
import { jsonRequest } from "../topics/requests.ts";

const WAKE_WAIT_MS_MAX = 300_000;
const RETRY_MS = 5;

export interface Wake {
  readonly wake_id: string;
  readonly generation: number;
  readonly token: string;
  readonly streams: readonly { readonly path: string; readonly tail_offset: string; readonly has_pending: boolean }[];
}

/** Waits for a wake, and takes its lease. */
export async function claim(subscriptionUrl: string): Promise<Wake> {
  const giveUpAtMs = performance.now() + WAKE_WAIT_MS_MAX;
  while (performance.now() < giveUpAtMs) {
    const response = await fetch(`${subscriptionUrl}/claim`, jsonRequest("POST", { worker: "bench" }));
    const text = await response.text();
    if (response.ok) return JSON.parse(text);
    if (response.status !== 503 && !text.includes("NO_PENDING_WORK")) throw new Error(`a claim returned ${response.status}: ${text}`);
    await Bun.sleep(RETRY_MS);
  }
  throw new Error(`no wake came within ${WAKE_WAIT_MS_MAX / 1000} s`);
}

/** Acknowledges everything in the wake, and ends it. Returns the number of streams that had new records. */
export async function finish(subscriptionUrl: string, { wake_id, generation, token, streams }: Wake): Promise<number> {
  const acks = streams.filter(({ has_pending }) => has_pending).map(({ path, tail_offset }) => ({ stream: path, offset: tail_offset }));
  const body = JSON.stringify({ wake_id, generation, acks, done: true });
  const response = await fetch(`${subscriptionUrl}/ack`, { method: "POST", headers: { authorization: `Bearer ${token}` }, body });
  const text = await response.text();
  if (!response.ok) throw new Error(`an ack returned ${response.status}: ${text}`);
  return acks.length;
}
