/** Moves one stream, or one segment of a topic, to another node. */
import { Elysia } from "elysia";
import { STREAM_NAME_BYTES_MAX } from "../../../domain/limits.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { grantOf } from "../http/api-request.ts";
import { jsonBody } from "../http/json-body.ts";
import { requires } from "../http/route-permissions.ts";
import { BODY_TOO_LARGE, failure, unavailable } from "../openapi/error-responses.ts";
import { response } from "../schemas/response-schema.ts";
import { TransferRequest, TransferResponse } from "../schemas/transfer.ts";
import type { AdminService } from "../service/admin-service.ts";
import { checkConfinement } from "../service/confinement.ts";

export function transferRoutes(source: AdminService) {
  return new Elysia({ tags: ["Cluster"] }).post(
    "/admin/transfer",
    async ({ request, body, status }) => {
      const stream = body.stream.startsWith("/") ? body.stream : `/${body.stream}`;
      // No stream can have a name this long. Shortening it keeps the response from growing with the request.
      if (stream.length > STREAM_NAME_BYTES_MAX) return status(404, { error: `there is no stream ${quoteInput(stream)}` });
      checkConfinement(grantOf(request), stream);
      const { segment, toNode } = body;
      return status(202, await source.transfer(segment === undefined ? { stream, toNode } : { stream, segment, toNode }));
    },
    {
      ...requires("transfer_stream"),
      ...jsonBody(TransferRequest, {
        description: "The stream, or the topic and one of its segments, and the target node",
        example: { stream: "/orders/live", toNode: 2 },
        ifEmpty: { send: '{"stream": NAME, "toNode": NODE}' },
      }),
      response: {
        202: response(TransferResponse, "The transfer has started", { stream: "/orders/live", streamId: 7, toNode: 2, pending: true }),
        400: failure(
          "The body is invalid, the name is a topic's and `segment` is missing, or the node cannot be the target",
          "node 2 has 0 slots; give it some with set-slots first",
        ),
        404: failure("No stream or topic has this name, or the topic has no such segment", "there is no stream /orders/live"),
        409: failure("The stream is already moving to another node", "stream /orders/live is already being transferred to node 3"),
        413: BODY_TOO_LARGE,
        503: unavailable(
          "This node is not serving, the target is not accepting streams, the stream is being recovered, or the database does not respond",
        ),
      },
      detail: {
        summary: "Move a stream to another node",
        description:
          "The owner uploads its pending records of the stream and releases it, and the target takes it over. Clients are sent to the target after a short wait. " +
          "A transfer that does not complete within 30 s is cancelled, and the stream stays with its owner. Repeating the request during the transfer returns the same response. " +
          "A topic moves one segment or partition at a time.",
      },
    },
  );
}
