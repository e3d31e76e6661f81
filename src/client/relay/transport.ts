/** A relay's requests have limits of their own, because a run that is silent for 12 s counts as dead. The client's options override them. */
import type { ClientOptions } from "../core/options.ts";
import { Transport } from "../http/transport.ts";
import { picoError } from "../pico/errors.ts";

/** A frozen node never responds. The run must give up on it and reach the next owner before its readers have made their ten checks there. */
const RELAY_TIMEOUT_MS = 5000;
const PAUSE_MS_MAX = 2000;

/** `main` is the client's own transport. */
export function relayTransport(options: ClientOptions, main: Transport): Transport {
  const { fetch } = main.seams;
  const relayOptions: ClientOptions = {
    ...options,
    timeoutMs: options.timeoutMs ?? RELAY_TIMEOUT_MS,
    // Only the total time limits the retries, so an answer outlasts a restart of up to a minute.
    retry: { attemptsMax: Number.POSITIVE_INFINITY, pauseMsMax: PAUSE_MS_MAX, ...options.retry },
    // Under Bun, 256 open responses would otherwise hold up every other `fetch` of the process, and 256 calls of a model every run.
    seams: { ...main.seams, fetch: (url, init) => fetch(url, { ...init, priority: "high" }) },
  };
  return new Transport(relayOptions, picoError, main.firstContact);
}
