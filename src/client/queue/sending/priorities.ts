/** Only a queue with the setting `fair` obeys priorities. Any other would accept the job, and deliver it as if it had none. */
import { invalidInput } from "../../core/arguments/input.ts";
import type { StreamError } from "../../core/errors/stream-error.ts";
import type { JobOptions } from "../core/job-options.ts";
import type { QueueStatus } from "../core/routes.ts";

/** Whether the options give a priority that needs `fair`. One that comes from another job, or with its headers, does not count. */
export function asksForPriority({ priority = 0 }: JobOptions): boolean {
  return priority !== 0;
}

/** Throws `bad_request` unless the queue is fair. */
export function checkFair(queue: string, { fair }: Pick<QueueStatus, "fair">): void {
  if (fair !== true) throw lackOfFair(queue);
}

export function lackOfFair(queue: string): StreamError {
  const remedy = `turn it on with ensure({ fair: true }) or pico queue set ${queue} --fair, or leave out the priority`;
  return invalidInput(`a priority needs the setting fair, which is off in the queue ${JSON.stringify(queue)}; ${remedy}`);
}
