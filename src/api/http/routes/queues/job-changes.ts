/** The routes that cancel or retry a list of jobs. Each single request would wait for a write, and read its job by itself. */

import { Type as t } from "@sinclair/typebox";
import { invalidBody, PicoError } from "../../../../lib/errors.ts";
import type { Act } from "../../../../services/audit/acts.ts";
import { mayHaveTakenEffect } from "../../../../services/audit/audit-log.ts";
import { requireAction } from "../../../../services/queues/definitions/queue-access.ts";
import type { JobChange, ListedChange, ListedOutcome } from "../../../../services/queues/definitions/queue-service.ts";
import { isJobChange } from "../../../../services/queues/jobs/change-list.ts";
import { FIRST_DELAY_TAG } from "../../../../services/queues/jobs/retry-tag.ts";
import { toRejection } from "../../../../wire/error-table.ts";
import { JOB_CHANGES_MAX, LISTED_STATES } from "../../../../wire/jobs.ts";
import { type Document, OneOf } from "../../../../wire/schemas/parts.ts";
import { Ref } from "../../../../wire/schemas/queues.ts";
import type { Call } from "../framework/call.ts";
import { failure } from "../framework/operation-spec.ts";
import { routeOf } from "../framework/route.ts";
import { atLeast, onQueue } from "./queue-permissions.ts";
import { FAMILY, jobsOf, REF, WITH_BODY } from "./queues.ts";

const AUDITED_REFS_MAX = 3;
const LIST_SIZE = { minItems: 1, maxItems: JOB_CHANGES_MAX };
const LIST_DESCRIPTION = "The jobs. Each whose change begins counts against the token's `requestsPerSec`.";

const Retry = t.Object(
  {
    ref: Ref,
    tag: t.String({ description: "The job's `retryTag`" }),
    key: t.Optional(t.String({ description: "Retries with the same key run in the order of the list, and the others concurrently" })),
  },
  { $id: "JobRetryBatchItem", additionalProperties: false },
);
const Cancel = t.Object(
  {
    ref: Ref,
    state: t.Optional(OneOf(LISTED_STATES, "The job is left alone if it is in another state")),
    tag: t.Optional(
      t.String({
        description: "A dead letter's `retryTag`, or `delayed-0` for a job that has not been delivered. Any other job is left alone",
      }),
    ),
  },
  { $id: "JobCancelBatchItem", additionalProperties: false },
);
const Outcome = t.Object(
  {
    status: OneOf(["changed", "unchanged", "alone"], "`alone` means that this change has failed or has not begun, and should be repeated"),
    previousState: t.Optional(OneOf([...LISTED_STATES, "done"], "The state in which the job was found. Absent with `alone`")),
    wasCancelled: t.Optional(
      t.Boolean({ description: "True if a cancel has found the job cancelled already, and the queue remembers that" }),
    ),
    takenBy: t.Optional(t.String({ description: "The reference of the job that had taken this one as a message" })),
    mayHaveChanged: t.Optional(t.Boolean({ description: "With `alone`: whether the change may have taken effect all the same" })),
    error: t.Optional(t.String({ description: "The code of the error, if the change has failed" })),
    message: t.Optional(t.String({ description: "The message of that error" })),
  },
  { $id: "JobChangeOutcome" },
);
export const TOO_MANY_CHANGES = failure(
  "Too many jobs have been changed singly, or a dead job cannot run again because an unfinished one has its id",
  "conflict",
  "100000 jobs of the backlog or dead letters have been changed singly",
);

function responsesOf($id: string) {
  return {
    ...WITH_BODY,
    200: {
      description: "The responses, in the same order. Any change is durable",
      schema: t.Object({ responses: t.Array(Outcome) }, { $id }),
      example: { responses: [{ status: "changed", previousState: "delayed" }] },
    },
    409: TOO_MANY_CHANGES,
  } as const;
}

type ListCall = Parameters<typeof jobsOf>[0] & Pick<Call<{ readonly queue: string }>, "params" | "exchange" | "audit">;

/** A change that has been applied, or has found nothing to do. */
type Completed = JobChange & { readonly ref: string };

/** Returns the act for the retries of jobs that were in one state. */
export function retryActOf(name: string, previousState: JobChange["previousState"], refs: readonly string[]): Act {
  const more = refs.length > AUDITED_REFS_MAX ? ` and ${refs.length - AUDITED_REFS_MAX} more` : "";
  const detail = refs.slice(0, AUDITED_REFS_MAX).join(", ") + more;
  return { act: previousState === "dead" ? "redrive_job" : "retry_job", name, detail, jobs: refs.length };
}

const route = routeOf(FAMILY);

export const retryMany = route({
  method: "POST",
  path: "/_sys/queues/{queue}/retries",
  isRepeatable: true,
  audit: "handler",
  permission: onQueue("redrive"),
  isDestructive: true,
  summary: "Run several jobs now",
  description: "Does for each job what `POST /messages/{ref}/retry` does with a `tag`. It fails only if no retry has succeeded.",
  body: {
    description: LIST_DESCRIPTION,
    schema: t.Object({ requests: t.Array(Retry, LIST_SIZE) }, { $id: "JobRetryBatch", additionalProperties: false }),
    example: { requests: [{ ref: REF, tag: "delayed-0" }] },
  },
  responses: responsesOf("JobRetryBatchResponse"),
  async handle(call) {
    const { requests } = await call.body();
    const changes = requests.map(({ ref, tag, key }): ListedChange => ({ action: "retry", ref, tag, key }));
    return changeAll(call, changes, (completed) => {
      const changed = completed.filter((each) => each.changed);
      const byState = Map.groupBy(changed, ({ previousState }) => previousState);
      return Array.from(byState, ([state, jobs]) =>
        retryActOf(
          call.params.queue,
          state,
          jobs.map(({ ref }) => ref),
        ),
      );
    });
  },
});

export const cancelMany = route({
  method: "POST",
  path: "/_sys/queues/{queue}/cancels",
  isRepeatable: true,
  audit: "handler",
  // The rights to retry are enough for some cancels, so the service checks each.
  permission: atLeast("consume", (grant) =>
    requireAction(grant, grant.allowsSomewhere("append") && grant.allowsSomewhere("read") ? "redrive" : "purge"),
  ),
  isDestructive: true,
  summary: "Cancel several jobs",
  description:
    "Does for each job what `DELETE /messages/{ref}` does, or with a `state` what `POST /messages/{ref}/cancel` does. " +
    "It fails only if no cancel has succeeded.",
  body: {
    description: LIST_DESCRIPTION,
    schema: t.Object({ requests: t.Array(Cancel, LIST_SIZE) }, { $id: "JobCancelBatch", additionalProperties: false }),
    example: { requests: [{ ref: REF, state: "delayed" }] },
  },
  responses: responsesOf("JobCancelBatchResponse"),
  async handle(call) {
    const { requests } = await call.body();
    const changes = requests.map(toCancel);
    // As for a single cancel, a job that has ended gets a line too, because the cancel frees its id.
    return changeAll(call, changes, (completed) =>
      completed.map(({ ref }) => ({ act: "cancel_job", name: call.params.queue, detail: ref })),
    );
  },
});

function toCancel({ ref, state, tag }: Document<typeof Cancel>): ListedChange {
  if (tag === undefined) return { action: "cancel", ref, state };
  const stateOfTag = tag === FIRST_DELAY_TAG ? "delayed" : "dead";
  if (state !== stateOfTag) throw invalidBody(`the cancel of ${ref} has the tag ${JSON.stringify(tag)}; set its state to "${stateOfTag}"`);
  return { action: "cancel", ref, state, tag };
}

/** `actsOf` returns the acts for the audit log. A change whose outcome is unknown always gets a line of its own. */
async function changeAll(
  call: ListCall,
  changes: readonly ListedChange[],
  actsOf: (completed: readonly Completed[]) => Act[],
): Promise<{ responses: Document<typeof Outcome>[] }> {
  const admitted = changes.slice(0, countAdmitted(call, changes.length));
  const actOf = ({ action, ref }: ListedChange): Act => ({ act: `${action}_job`, name: call.params.queue, detail: ref });
  const completedOf = (outcomes: readonly ListedOutcome[]): Completed[] =>
    admitted.flatMap(({ ref }, at) => {
      const outcome = outcomes[at];
      return isJobChange(outcome) ? [{ ...outcome, ref }] : [];
    });
  const outcomes = await call.audit(
    admitted.map(actOf),
    () => changeAndRefund(call, admitted),
    (all) => actsOf(completedOf(all)),
  );

  const errors: PicoError[] = [];
  const responses: Document<typeof Outcome>[] = [];
  for (const [at, change] of changes.entries()) {
    const outcome = outcomes[at] ?? null;
    if (outcome === null) responses.push({ status: "alone", mayHaveChanged: false });
    else if (isJobChange(outcome)) {
      const { changed, ...found } = outcome;
      responses.push({ status: changed ? "changed" : "unchanged", ...found });
    } else {
      const error = new PicoError(outcome.error.code, outcome.error.message, outcome.error.details);
      errors.push(error);
      await Promise.allSettled([call.audit([actOf(change)], () => Promise.reject(error))]);
      const { code, message } = toRejection(error);
      responses.push({ status: "alone", mayHaveChanged: mayHaveTakenEffect(error), error: code, message });
    }
  }
  // Any other error would claim that the request has done nothing.
  const error = errors.find(mayHaveTakenEffect) ?? errors[0];
  if (error !== undefined && !outcomes.some(isJobChange)) throw error;
  return { responses };
}

/** The token gets back what it has paid for the changes that have not begun, because its client will send them again. */
async function changeAndRefund(call: ListCall, admitted: readonly ListedChange[]): Promise<ListedOutcome[]> {
  let begunCount = 0;
  try {
    const outcomes = await jobsOf(call).changeMany(admitted);
    begunCount = outcomes.filter((outcome) => outcome !== null).length;
    return outcomes;
  } catch (error) {
    if (mayHaveTakenEffect(error)) begunCount = admitted.length;
    throw error;
  } finally {
    // The HTTP request itself always counts.
    for (let count = Math.max(1, begunCount); count < admitted.length; count++) call.exchange.grant?.account?.withdraw("append");
  }
}

/** Returns how many of the changes the token's limits allow now. The first has been admitted as the HTTP request. */
function countAdmitted({ exchange }: ListCall, count: number): number {
  let admittedCount = 1;
  while (admittedCount < count && exchange.grant?.account?.tryAdmitEntry(0) !== false) admittedCount += 1;
  return admittedCount;
}
