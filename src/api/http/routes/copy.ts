/** `POST /_sys/copy/{name}`: stores a part of another stream, for `pico copy`. */

import { Type as t } from "@sinclair/typebox";
import { parseBody } from "../../../lib/async/work-queue.ts";
import { freeBuffer } from "../../../lib/memory.ts";
import { hasOldRecords, OLD_RECORDS_OPTION } from "../../../metadata/commands/stream-options.ts";
import type { TopicEntry } from "../../../metadata/state/topic-entries.ts";
import { type CopiedPart, copyRequest, copyStamp } from "../../../services/streams/copy-request.ts";
import type { PayloadTerms } from "../../../services/streams/stream-service.ts";
import { invalidMember } from "../../../wire/json-object.ts";
import { contentFields, recordFields } from "../../../wire/schemas/records.ts";
import { AS_COPIER } from "../access/permissions.ts";
import { copyBatchSteps } from "../codec/copy-batch.ts";
import { checkTickets, hasTickets } from "../pipeline/payload-records.ts";
import { writeToTopic } from "../topics/append.ts";
import { findTopic, needsSegment, selectSegment, serveSegment } from "../topics/routing.ts";
import type { Call } from "./framework/call.ts";
import { failure, GONE, invalid, NOT_FOUND, Offset, REDIRECT, TOO_LARGE } from "./framework/operation-spec.ts";
import { STREAM_NAME } from "./framework/parameters.ts";
import { type RouteFamily, routeOf } from "./framework/route.ts";

const FAMILY = { listeners: ["pico"], parameters: { name: STREAM_NAME } } as const;

const { seq, timestamp, event_time } = recordFields;
const payload = t.Optional(t.String({ description: "The ticket of an upload to this stream, in place of the body" }));
const CopiedRecord = t.Object({ seq, timestamp, event_time, ...contentFields, payload }, { $id: "CopiedRecord" });

const CopyPart = t.Object(
  {
    from: { ...Offset, description: "The first offset of this part of the original" },
    next: { ...Offset, description: "The offset after the part. If it equals `from`, the request only checks the position" },
    records: t.Array(CopiedRecord, { description: "As a JSON read returns them, except for `payload`" }),
    producer: t.Optional(t.String({ description: "A name for the original, under which the stream remembers `next`" })),
    append: t.Optional(t.Boolean({ description: "Gives the records new offsets and append times. Needs `producer`" })),
  },
  { $id: "CopyPart" },
);

type CopyCall = Call<{ readonly name: string }>;

const copy = routeOf(FAMILY)({
  method: "POST",
  path: "/_sys/copy/{name}",
  isRepeatable: true,
  permission: AS_COPIER,
  traffic: "append",
  summary: "Copy records from another stream",
  description:
    "If the tail is `from`, stores all the records at their offsets and times, and moves the tail to `next`. The other offsets become gaps. " +
    "With `append`, `from` must be the `next` of the producer's last request instead. An elastic topic needs `append`, routes the records " +
    "by key, keeps no event times, and recognizes only a repeat of the last request.",
  query: { partition: { description: "Required for a partitioned topic.", schema: t.Integer({ minimum: 0 }) } },
  body: {
    description: "The records that the original has from `from` up to `next`.",
    schema: CopyPart,
    example: { from: 0, next: 8, records: [{ seq: 7, timestamp: 1_760_000_000_000, body: "hello" }] },
  },
  responses: {
    204: { description: "The records are durable" },
    307: REDIRECT,
    400: invalid("records[1].seq must be at least 8, and below next (8); it is 7"),
    404: NOT_FOUND,
    409: failure("The stream is closed", "closed", "the stream is closed and accepts no more records"),
    410: GONE,
    412: failure("The position is not `from`, but `next_seq`", "match_failed", "the tail is 3, not 0; continue from there"),
    413: TOO_LARGE,
  },
  handle(call) {
    const { protocol, context, exchange, params } = call;
    const serveOnOwner = (name: string) => {
      exchange.gate = context.gate ?? null;
      return protocol.routing.route(exchange, name, () => copyToStream(call, name));
    };
    const topic = findTopic(context, exchange, params.name);
    if (topic === null) return serveOnOwner(params.name);
    const selector = selectSegment(exchange, topic);
    if (selector !== null) return serveSegment(protocol, exchange, topic, selector, serveOnOwner);
    if (topic.scaling === null) throw needsSegment(topic, "a copy");
    return copyByKey(call, topic);
  },
});

export const COPY_ROUTES: RouteFamily = { ...FAMILY, routes: [copy] };

/** `name` is that of a plain stream, or the hidden one of a partition. */
async function copyToStream(call: CopyCall, name: string): Promise<Response> {
  const { service, topics, work } = call.context;
  const { payloads, ...part } = await readPart(call);
  if (part.keepsOffsets && part.records.length > 0 && !hasOldRecords((await service.head(name)).settings)) {
    await topics.setOptions(call.params.name, { options: OLD_RECORDS_OPTION, retention: {} });
  }
  const request = await work.run("parse", copyRequest(name, part));
  await service.append({ ...request, payloads });
  // Until now, a change of owner could have needed the body.
  if (call.exchange.body !== null) freeBuffer(call.exchange.body);
  return call.respond(204);
}

async function copyByKey(call: CopyCall, topic: TopicEntry): Promise<Response> {
  const { payloads, ...part } = await readPart(call);
  if (part.keepsOffsets) throw invalidMember("append", `true, because the records of the elastic topic ${topic.name} go by key`, false);
  const write = { records: part.records, producer: copyStamp(part), payloads, mimeType: null, close: false };
  const written = await writeToTopic(call.protocol, call.exchange, topic, write);
  return written instanceof Response ? written : call.respond(204);
}

/** Decodes the body, and replaces each ticket with a reference. */
async function readPart({ context, exchange }: CopyCall): Promise<CopiedPart & { readonly payloads?: PayloadTerms | undefined }> {
  const batch = await parseBody(context.work, await context.bodies.read(exchange), copyBatchSteps);
  if (!hasTickets(batch.records)) return batch;
  const checked = await checkTickets(context, exchange, batch.records);
  return { ...batch, records: batch.records.map((sent, at) => ({ ...sent, ...checked.records[at] })), payloads: checked.payloads };
}
