/** Finds the queues that remove records from a stream, whatever its retention is. */

import { isStreamError } from "../../client/core/errors/stream-error.ts";
import { listNames } from "../../client/group/routes.ts";
import { ifDenied } from "../../client/http/denied.ts";
import { Transport } from "../../client/http/transport.ts";
import { picoError } from "../../client/pico/errors.ts";
import { PicoClient } from "../../client/pico-client.ts";
import { QUEUES_PATH } from "../../client/queue/core/routes.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { type ClientSettings, toClientOptions } from "../connection/client-flags.ts";

const CONCURRENT_QUEUES_MAX = 8;

/** Returns the names of the queues that trim this source. It leaves out those that the token may not see. */
export async function findTrimmingQueues(settings: ClientSettings, source: string): Promise<string[]> {
  const transport = new Transport(toClientOptions(settings), picoError);
  const client = new PicoClient(toClientOptions(settings));
  const names = await ifDenied(Array.fromAsync(listNames(transport, QUEUES_PATH, {}, { stream: source })), () => []);
  const trimming = await mapConcurrently(names, CONCURRENT_QUEUES_MAX, async (name) => {
    try {
      const queue = await ifDenied(client.queue(name).describe(), () => null);
      return queue?.source === source && queue.trim ? [name] : [];
    } catch (error) {
      if (isStreamError(error, "not_found")) return [];
      throw error;
    }
  });
  return trimming.flat();
}
