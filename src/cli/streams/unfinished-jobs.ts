/** Keeps `pico trim` from removing the records of jobs that have yet to run. */
import { listNames } from "../../client/group/routes.ts";
import { ifDenied } from "../../client/http/denied.ts";
import { Transport } from "../../client/http/transport.ts";
import { picoError } from "../../client/pico/errors.ts";
import { PicoClient } from "../../client/pico-client.ts";
import { QUEUES_PATH } from "../../client/queue/core/routes.ts";
import { PicoError } from "../../lib/errors.ts";
import { formatCount } from "../../lib/format-count.ts";
import { type ClientSettings, toClientOptions } from "../connection/client-flags.ts";

/** Throws `conflict` if the stream belongs to a queue with unfinished jobs. A queue that the token may not see does not count. */
export async function checkNoUnfinishedJobs(settings: ClientSettings, stream: string): Promise<void> {
  const transport = new Transport(toClientOptions(settings), picoError);
  const client = new PicoClient(toClientOptions(settings));
  for (const queue of await ifDenied(Array.fromAsync(listNames(transport, QUEUES_PATH, {}, { stream })), () => [])) {
    const status = await ifDenied(client.queue(queue).describe(), () => null);
    const count = status === null ? 0 : status.ready + status.leased + status.delayed;
    if (count === 0) continue;
    const problem = `queue ${JSON.stringify(queue)} has ${formatCount(count, "unfinished job")}, which a trim of ${stream} could remove`;
    const remedy = "wait for its workers, discard jobs with pico queue cancel or pico queue purge, or pass --force";
    throw new PicoError("conflict", `${problem}; ${remedy}`);
  }
}
