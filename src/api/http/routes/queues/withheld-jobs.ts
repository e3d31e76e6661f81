/** The routes with which a client keeps jobs from starting while it cancels them one by one. */

import { Type as t } from "@sinclair/typebox";
import { assert } from "../../../../lib/assert.ts";
import { requireConsume } from "../../../../services/auth/grant.ts";
import { LISTED_STATES } from "../../../../wire/jobs.ts";
import { QUEUE_RECEIVE_MAX } from "../../../../wire/queue-settings.ts";
import { Count, OneOf } from "../../../../wire/schemas/parts.ts";
import { Ref } from "../../../../wire/schemas/queues.ts";
import { type RouteFamily, routeOf } from "../framework/route.ts";
import { FAMILY, jobsOf, OF_QUEUE, REF, WITH_BODY } from "./queues.ts";

const Id = t.String({ minLength: 1, maxLength: 64, description: "Any text that no other client uses at the same time" });

const route = routeOf(FAMILY);

const withhold = route({
  method: "POST",
  path: "/_sys/queues/{queue}/withheld",
  isRepeatable: true,
  audit: "none",
  permission: requireConsume,
  summary: "Withhold jobs",
  description: "Keeps jobs and their descendants from being delivered, so that cancelling one of them does not start the next.",
  body: {
    description: "The jobs that are about to be cancelled. Further requests with the same `id` add to them.",
    schema: t.Object(
      {
        id: Id,
        refs: t.Array(Ref, { maxItems: QUEUE_RECEIVE_MAX }),
        state: t.Optional(OneOf(LISTED_STATES, "Jobs in any other state are left alone")),
        redrive: t.Optional(t.Boolean({ description: "Withholds only dead letters, which are about to be redriven, and ignores `state`" })),
      },
      { additionalProperties: false },
    ),
    example: { id: "cleanup-7", refs: [REF] },
  },
  responses: {
    ...WITH_BODY,
    200: {
      description: "They are withheld until none has been added or has ended for 30 s",
      schema: t.Object({ withheld: Count("The jobs that have not ended, and are in the given state") }),
      example: { withheld: 1 },
    },
  },
  async handle(call) {
    const { id, refs, state, redrive } = await call.body();
    if (redrive === true) return { withheld: await jobsOf(call).withholdLetters(id, refs) };
    return { withheld: await jobsOf(call).withhold(id, refs, state ?? null) };
  },
});

const release = route({
  method: "DELETE",
  path: "/_sys/queues/{queue}/withheld",
  audit: "none",
  permission: requireConsume,
  summary: "Release withheld jobs",
  description: "Lets the queue deliver the withheld jobs that have not been cancelled.",
  query: { id: { description: "The `id` under which they were withheld.", schema: Id, example: "cleanup-7", required: true } },
  responses: { ...OF_QUEUE, 204: { description: "Released" } },
  handle(call) {
    const { id } = call.query();
    assert(id !== undefined, "a required parameter is present");
    return jobsOf(call).release(id);
  },
});

export const WITHHELD_ROUTES: RouteFamily["routes"] = [withhold, release];
