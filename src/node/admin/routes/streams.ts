/** Describes one stream, or one segment of a topic, from the metadata and its data objects. */
import { Type as t } from "@sinclair/typebox";
import { Elysia } from "elysia";
import { queryOf } from "../../../api/http/server/exchange.ts";
import { parseStreamName } from "../../../wire/stream-name.ts";
import { headerValues } from "../../../wire/stream-settings.ts";
import { exchangeOf, grantOf } from "../http/api-request.ts";
import { requires } from "../http/route-permissions.ts";
import { failure, unavailable } from "../openapi/error-responses.ts";
import { NAME_PARAMETER } from "../openapi/streams/shared.ts";
import { StreamResponse } from "../schemas/cluster.ts";
import { response } from "../schemas/response-schema.ts";
import type { AdminService } from "../service/admin-service.ts";
import { checkConfinement } from "../service/confinement.ts";

const STREAM_EXAMPLE = {
  name: "/orders/live",
  streamId: 7,
  topic: null,
  ownerNodeId: 1,
  ownerAdvertisedAddress: "http://127.0.0.1:4437",
  ownerLocal: true,
  contentType: "text/plain",
  kafkaTopic: "orders.live",
  ttlSeconds: null,
  expiresAtMs: null,
  ...headerValues({}),
  closed: false,
  state: "opened",
  epoch: 1,
  nodeId: 1,
  startOffset: 0,
  endOffset: 3,
  pendingTransfer: null,
  createdAtMs: 1_760_000_000_000,
  deadlineMs: null,
  deleted: false,
  fork: null,
  forks: { count: 1, items: [{ name: "/orders/replay", streamId: 9, offset: 2, deleted: false }] },
  objects: { coveringCount: 1, isComplete: true, items: [{ objectId: 4, level: 0, startOffset: 0, endOffset: 3, bytes: 4096 }] },
  serving: {
    nextOffset: 5,
    closed: false,
    liveReads: 2,
    producers: { count: 1, items: [{ id: "worker-1", epoch: "0", lastSeq: "4", lastUsedMs: 1_760_000_000_123 }] },
  },
} satisfies typeof StreamResponse.static;

/** `parseStreamName` validates the name, because the rules apply to its decoded bytes. */
const StreamParams = t.Object(
  { name: t.String({ ...NAME_PARAMETER.schema, description: NAME_PARAMETER.description, examples: [NAME_PARAMETER.example] }) },
  { noValidate: true },
);

const StreamQuery = t.Object({
  segment: t.Optional(
    t.String({
      pattern: "^[0-9]{1,10}$",
      description: "Id of the segment or partition to inspect. Required if the name is a topic's.",
      examples: ["0"],
      error: "send the id of a segment or partition",
    }),
  ),
});

export function streamRoutes(source: AdminService) {
  return new Elysia({ tags: ["Cluster"] }).get(
    "/admin/streams/:name",
    async ({ request, params, query, status }) => {
      const name = parseStreamName(`/${params.name}`);
      const segmentId = query.segment === undefined ? null : Number(query.segment);
      checkConfinement(grantOf(request), name);
      const stream = await source.stream(name, segmentId, grantOf(request));
      return stream === null ? status(404, { error: `there is no stream ${name}` }) : stream;
    },
    {
      ...requires("stream_inspect"),
      params: StreamParams,
      query: StreamQuery,
      // As in the Pico protocol, the first value of a repeated parameter counts. Elysia would take the last.
      transform(context) {
        context.query = queryOf(exchangeOf(context.request)).pick(["segment"]);
      },
      response: {
        200: response(StreamResponse, "The stream", STREAM_EXAMPLE),
        400: failure(
          "The name or `segment` is invalid, or the name is a topic's and `segment` is missing",
          'stream name "/a/%zz" has a malformed percent escape, or one that is not UTF-8',
        ),
        404: failure("No stream or topic has this name, or the topic has no such segment", "there is no stream /orders/live"),
        503: unavailable("The metadata is not loaded yet, or the object store does not respond"),
      },
      detail: {
        summary: "Inspect a stream",
        description:
          "Returns the stream's metadata, which of its records are in data objects, and its state on this node if it is served here. " +
          "It neither opens the stream nor takes ownership of it. It reads from the object store, so it is slow if the store is. " +
          "A topic is inspected one segment at a time; `/_sys/topics/{name}` lists them.",
      },
    },
  );
}
