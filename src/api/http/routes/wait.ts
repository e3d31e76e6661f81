/** `POST /_sys/wait`: waits until any of many streams, partitions or segments has something to read. */
import { type Static, Type as t } from "@sinclair/typebox";
import { GROUP_UNITS_MAX } from "../../../domain/limits.ts";
import { invalidBody } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/units.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import type { SegmentPosition } from "../../../services/topics/topic-service.ts";
import { Expecting } from "../../../wire/schemas/read-value.ts";
import { checkStreamName, reservedSegmentOf } from "../../../wire/stream-name.ts";
import { onNamedStreams } from "../access/permissions.ts";
import { allowedWaitMs } from "../live/brief-wait.ts";
import { invalid, JSON_TOO_LARGE } from "./framework/operation-spec.ts";
import { type RouteFamily, routeOf } from "./framework/route.ts";

const FAMILY = { listeners: ["pico"], parameters: {}, bodyBytesMax: MIB } as const;
const WHOLE_NUMBER = { minimum: 0, maximum: Number.MAX_SAFE_INTEGER };

const Name = Expecting("a stream or topic name", t.String({ pattern: "^/", description: "The name of a stream or topic" }));
const Position = Expecting("a pair [segment, seq], such as [0, 42]", t.Array(t.Integer(WHOLE_NUMBER), { minItems: 2, maxItems: 2 }));
const Stream = t.Object({
  name: Name,
  positions: t.Array(Position, {
    minItems: 1,
    description: "Pairs of a partition's or segment's id and the next sequence number to read in it. A plain stream is segment 0",
  }),
});
const WaitRequest = t.Object({
  streams: t.Array(Stream, { minItems: 1, description: `At most ${GROUP_UNITS_MAX} positions in all` }),
  waitMs: t.Optional(t.Integer({ ...WHOLE_NUMBER, description: "The longest wait. The default and the limit are a long poll's timeout" })),
});
const ReadyStream = t.Object({
  name: Name,
  segments: t.Array(t.Integer(WHOLE_NUMBER), { description: "The ids of the partitions or segments to read" }),
});

const wait = routeOf(FAMILY)({
  method: "POST",
  path: "/_sys/wait",
  isRepeatable: true,
  permission: onNamedStreams("view"),
  traffic: "read",
  isPoll: true,
  summary: "Wait for records in many streams",
  description:
    "Responds once any position is not the tail of an open stream. A read then returns its records, its end or its error. " +
    "Any node can respond.",
  body: {
    description: "The reader's positions.",
    schema: WaitRequest,
    example: { streams: [{ name: "/orders", positions: [[0, 42]] }], waitMs: 1000 },
  },
  responses: {
    200: {
      description: "What to read",
      schema: t.Object({ ready: t.Array(ReadyStream, { description: "May be empty, even before `waitMs` has passed" }) }),
      example: { ready: [{ name: "/orders", segments: [0] }] },
    },
    400: invalid("streams has two positions for segment 0 of /orders; send only one"),
    413: { ...JSON_TOO_LARGE, description: "The body is larger than 1 MiB" },
  },
  async handle({ context, exchange, body, poll }) {
    const waitMsMax = allowedWaitMs(exchange, context.settings.longPollSeconds * 1000);
    const { streams, waitMs = waitMsMax } = await body();
    const resolved = streams.map((stream) => ({ name: stream.name, positions: resolvePositions(stream, exchange.grant) }));
    const positions = resolved.flatMap((stream) => stream.positions);
    checkPositions(positions);
    exchange.operation = "long_poll";
    for (const { name } of positions) {
      const revealed = context.queues.revealOutput(name, "read");
      if (revealed !== null) await revealed;
    }
    const found = new Set(
      await poll({
        waitMs: Math.min(waitMs, waitMsMax),
        read: (allowedMs, signal) => context.topics.findReady({ positions, listener: "pico", waitMs: allowedMs, signal }),
        skip: async () => [],
        isFound: ({ length }) => length > 0,
        lineName: positions[0]?.name ?? null,
      }),
    );
    const ready = resolved.flatMap((stream) => {
      const segments = stream.positions.filter((position) => found.has(position)).map(({ segmentId }) => segmentId);
      return segments.length === 0 ? [] : [{ name: stream.name, segments }];
    });
    return { ready };
  },
});

export const WAIT_ROUTES: RouteFamily = { ...FAMILY, routes: [wait] };

/** Throws unless the grant may read the stream. */
function resolvePositions(stream: Static<typeof Stream>, grant: Grant | null): SegmentPosition[] {
  checkStreamName(stream.name);
  const name = grant?.resolve(stream.name) ?? stream.name;
  grant?.require("view", name);
  if (reservedSegmentOf(name) !== null) throw invalidBody(`the name ${name} is reserved for the server`);
  return stream.positions.map(([segmentId = 0, from = 0]) => ({ name, segmentId, from }));
}

/** Each position takes one of the places that its owner has for waiting reads. */
function checkPositions(positions: readonly SegmentPosition[]): void {
  if (positions.length > GROUP_UNITS_MAX) throw invalidBody(`streams has ${positions.length} positions; send at most ${GROUP_UNITS_MAX}`);
  const seen = new Set<string>();
  for (const { name, segmentId } of positions) {
    const segment = `segment ${segmentId} of ${name}`;
    if (seen.has(segment)) throw invalidBody(`streams has two positions for ${segment}; send only one`);
    seen.add(segment);
  }
}
