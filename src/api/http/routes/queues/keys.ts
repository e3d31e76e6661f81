/** The routes that pause and list the keys of a queue. */

import { Type as t } from "@sinclair/typebox";
import { invalidBody } from "../../../../lib/errors.ts";
import type { Act } from "../../../../services/audit/acts.ts";
import { requireConsume, requireViewOfConsumers } from "../../../../services/auth/grant.ts";
import { parseKey } from "../../../../services/queues/keys/key-text.ts";
import { QUEUE_LISTED_KEYS_MAX } from "../../../../wire/queue-settings.ts";
import { KeyList, KeyPaused, PauseKey } from "../../../../wire/schemas/queues.ts";
import { decodeBase64 } from "../../codec/pico-json-batch.ts";
import { failure } from "../framework/operation-spec.ts";
import { type RouteFamily, routeOf } from "../framework/route.ts";
import { onQueue } from "./queue-permissions.ts";
import { FAMILY, OF_QUEUE, queuesOf, WITH_BODY } from "./queues.ts";

const LISTED_KEYS_DEFAULT = 20;
const UNTIL_MS = 1_790_000_030_000;
const WITHOUT_KEYS = failure(
  "The queue is neither ordered nor fair, and does not limit its keys",
  "conflict",
  'queue "emails" does not keep track of keys; set keyRateMax, keyConcurrencyMax or fair first',
);

const route = routeOf(FAMILY);

const pause = route({
  method: "POST",
  path: "/_sys/queues/{queue}/pause-key",
  isRepeatable: true,
  audit: "handler",
  permission: requireConsume,
  variants: { resume: onQueue("configure") },
  isDestructive: true,
  traffic: "settle",
  summary: "Pause the jobs of one key",
  description: "No job of the key starts for `forMs`. A longer pause stays. 0 ends any pause, and also needs `create`.",
  body: { description: "The key, and the length of its pause.", schema: PauseKey, example: { key: "acme", forMs: 30_000 } },
  responses: {
    ...WITH_BODY,
    200: { description: "The pause is durable", schema: KeyPaused, example: { pausedUntilMs: UNTIL_MS } },
    409: WITHOUT_KEYS,
    429: failure("Too many keys are paused or limited", "capacity_exceeded", "the queue has no room to pause another key"),
  },
  async handle(call) {
    const { key: text, key_b64: base64, forMs } = await call.body();
    const key = base64 === undefined ? text : decodeBase64(base64, "key");
    if (key === undefined) throw invalidBody("key is missing; pass the key of the jobs as key, or in base64 as key_b64");
    const name = call.params.queue;
    const { listed, literal } = parseKey(key);
    const { text: shown } = listed ?? literal;
    const act: Act =
      forMs === 0 ? { act: "resume_key", name, detail: shown } : { act: "pause_key", name, detail: `${shown} for ${forMs} ms` };
    return { pausedUntilMs: await call.audit([act], () => queuesOf(call).pauseKey(name, key, forMs)) };
  },
});

const list = route({
  method: "GET",
  path: "/_sys/queues/{queue}/keys",
  permission: requireViewOfConsumers,
  traffic: "read",
  summary: "List the busiest and the paused keys",
  description: "Returns the keys with the most waiting jobs, and those that are paused.",
  query: {
    limit: {
      description: `The most keys in each of the two lists; ${LISTED_KEYS_DEFAULT} by default.`,
      schema: t.Integer({ minimum: 1, maximum: QUEUE_LISTED_KEYS_MAX }),
    },
  },
  responses: {
    ...OF_QUEUE,
    200: {
      description: "The keys",
      schema: KeyList,
      example: {
        backlogs: [{ key: "acme", waiting: 1200, running: 0, pausedUntilMs: UNTIL_MS }],
        paused: [{ key: "acme", untilMs: UNTIL_MS }],
        pausedCount: 1,
        isComplete: true,
      },
    },
    409: WITHOUT_KEYS,
  },
  handle: (call) => queuesOf(call).keys(call.params.queue, call.query().limit ?? LISTED_KEYS_DEFAULT),
});

export const KEY_ROUTES: RouteFamily["routes"] = [pause, list];
