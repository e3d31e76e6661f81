/** The route that times out a job's wait for a signal. */
import { Type as t } from "@sinclair/typebox";
import type { Act } from "../../../../services/audit/acts.ts";
import { STEP_NAME_CHARACTERS_MAX } from "../../../../wire/jobs.ts";
import { routeOf } from "../framework/route.ts";
import { onQueue } from "./queue-permissions.ts";
import { FAMILY, jobsOf, WITH_BODY } from "./queues.ts";

const Name = t.String({ minLength: 1, maxLength: STEP_NAME_CHARACTERS_MAX, description: "The name of the wait" });
const TimedOut = t.Boolean({
  description: "False if the job has not reached that wait, has got its signal, can take a message, or has ended",
});

export const timeOut = routeOf(FAMILY)({
  method: "POST",
  path: "/_sys/queues/{queue}/messages/{ref}/timeouts",
  isRepeatable: true,
  audit: "handler",
  permission: onQueue("redrive"),
  isDestructive: true,
  summary: "Time out a job's wait or sleep",
  description: "Ends the open wait or sleep of this name as if its time were up. It is safe to repeat.",
  body: {
    description: "The job's other waits and sleeps stay as they are.",
    schema: t.Object({ name: Name }, { $id: "JobTimeout", additionalProperties: false }),
    example: { name: "approval" },
  },
  responses: {
    ...WITH_BODY,
    200: {
      description: "A timeout is durable",
      schema: t.Object({ timedOut: TimedOut }, { $id: "JobTimedOut" }),
      example: { timedOut: true },
    },
  },
  async handle(call) {
    const { name: waitName } = await call.body();
    const { queue: name, ref } = call.params;
    const acts: Act[] = [{ act: "time_out_wait", name, detail: `${ref} ${waitName}` }];
    const run = () => jobsOf(call).timeOut(ref, waitName);
    const outcome = await call.audit(acts, run, (found) => (found === "stored" ? acts : []));
    return { timedOut: outcome !== "refused" };
  },
});
