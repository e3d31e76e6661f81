/**
 * Waits for the next records of a run that has gone silent, and ends it if its process has died.
 *
 * A living run appends each second. It counts as lost after ten checks in a row in which the server responds and has nothing new. An
 * outage starts the count again, because the run could not append either.
 */
import { type ClientClock, pause } from "../core/environment.ts";
import { isStreamError } from "../core/errors/stream-error.ts";
import type { PicoPage } from "../pico/page.ts";
import type { PicoStream } from "../pico/stream.ts";
import { endRecord } from "./format.ts";

const CHECK_MS = 1000;
const SILENT_CHECKS_MAX = 10;

export interface Silence {
  /** The position of the record that the reader waits for. */
  readonly from: number;
  readonly streamTag: string | null;
  readonly signal: AbortSignal;
}

/** Returns the next page, or null if the run cannot go on and nothing in the stream says so. Rejects as a read does. */
export async function waitOutSilence(stream: PicoStream, clock: ClientClock, silence: Silence): Promise<PicoPage | null> {
  let checkCount = 0;
  const startCountAgain = (): void => {
    checkCount = 0;
  };
  for (;;) {
    // Unlike `read`, this says when it retries.
    for await (const page of stream.follow({ ...silence, live: "off", retry: { onPause: startCountAgain } })) {
      if (page.next > silence.from) return page;
      if (page.isEnd) return null;
    }
    if (++checkCount >= SILENT_CHECKS_MAX) {
      if (!(await mayStoreLoss(stream, silence))) return null;
      startCountAgain();
    }
    // The first check after an attempt to store the loss finds it.
    if (checkCount > 0) await pause(clock, CHECK_MS, silence.signal);
  }
}

/**
 * Tries to append `lost`, and returns false if the token may not. The append is conditional and is not retried. So a run that was only held
 * up by the server's store comes first, and goes on.
 */
async function mayStoreLoss(stream: PicoStream, { from, signal }: Silence): Promise<boolean> {
  try {
    await stream.append(endRecord("lost"), { expectedTail: from, signal });
    return true;
  } catch (error) {
    return !isStreamError(error, "permission_denied");
  }
}
