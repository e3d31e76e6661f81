/** Finds the queues that remove records from a stream, whatever its retention is. */

import { isStreamError } from "../../client/core/errors/stream-error.ts";
import { listNames } from "../../client/group/routes.ts";
import { ifDenied } from "../../client/http/denied.ts";
import { Transport } from "../../client/http/transport.ts";
import { picoError } from "../../client/pico/errors.ts";
import { PicoClient } from "../../client/pico-client.ts";
import { QUEUES_PATH } from "../../client/queue/core/routes.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { messageOf } from "../../lib/errors.ts";
import { type ClientSettings, toClientOptions } from "../connection/client-flags.ts";
import { printNote } from "../framework/print-note.ts";
import type { ProgramProcess } from "../framework/program-process.ts";

const CONCURRENT_QUEUES_MAX = 8;
/** A command must stay useful while a queue's node does not respond. */
const QUEUES_WAIT_MS = 5000;

/** Returns the names of the queues that trim this source. It leaves out those that the token may not see, and notes those that fail. */
export async function findTrimmingQueues(self: ProgramProcess, settings: ClientSettings, source: string): Promise<string[]> {
  const transport = new Transport(toClientOptions(settings), picoError);
  const client = new PicoClient(toClientOptions(settings));
  const names = await ifDenied(Array.fromAsync(listNames(transport, QUEUES_PATH, {}, { stream: source })), () => []);
  const deadline = new AbortController();
  const timer = self.clock.schedule(QUEUES_WAIT_MS, () => deadline.abort(new Error("it has not responded in time")));
  const trimming = await mapConcurrently(names, CONCURRENT_QUEUES_MAX, async (name) => {
    try {
      const queue = await ifDenied(client.queue(name).describe({ signal: deadline.signal }), () => null);
      return queue?.source === source && queue.trim ? [name] : [];
    } catch (error) {
      if (!isStreamError(error, "not_found"))
        printNote(self, `cannot tell whether queue ${JSON.stringify(name)} trims ${source}: ${messageOf(error)}`);
      return [];
    }
  });
  timer.cancel();
  return trimming.flat();
}
