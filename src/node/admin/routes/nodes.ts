/** Lists the nodes of the cluster, sets a node's capacity weight, and removes a node permanently. */
import { Type as t } from "@sinclair/typebox";
import { Elysia } from "elysia";
import { NODE_ID_MAX, NODE_ID_MIN, SLOTS_MAX } from "../../../domain/limits.ts";
import { PicoError } from "../../../lib/errors.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { grantOf } from "../http/api-request.ts";
import { jsonBody } from "../http/json-body.ts";
import { audits } from "../http/route-audit.ts";
import { requires } from "../http/route-permissions.ts";
import { BODY_TOO_LARGE, failure, invalidBody, unavailable } from "../openapi/error-responses.ts";
import { NodeResponse, NodesResponse } from "../schemas/cluster.ts";
import { response } from "../schemas/response-schema.ts";
import { RemovedNodeResponse, SlotsRequest } from "../schemas/transfer.ts";
import type { AdminService } from "../service/admin-service.ts";

const NODE_EXAMPLE: typeof NodeResponse.static = {
  nodeId: 1,
  nodeEpoch: 1_760_000_000_000,
  advertisedAddress: "http://127.0.0.1:4437",
  slots: 1,
  local: true,
  openingCount: 1,
  placedCount: 0,
  state: "live",
  heartbeatAgeMs: 412,
  failoverTimeoutMs: 5000,
  appliedIndex: 12,
  openStreams: 1,
  backlogBytes: 4096,
  recoveringNode: null,
  unreachableFrom: [],
  appendRecordsPerSec: 1024,
  appendBytesPerSec: 262_144,
  kafkaAddress: "127.0.0.1:9092",
  zone: "eu-west-1a",
};

const NodeParams = t.Object({ id: t.Integer({ minimum: NODE_ID_MIN, maximum: NODE_ID_MAX, description: "Node id.", examples: [2] }) });

const UNKNOWN_NODE = failure("No node has this id, or the node was removed", "there is no node 9");
const UNAVAILABLE = unavailable("This node is not serving, or the database does not respond");

export function nodeRoutes(source: AdminService) {
  return new Elysia({ tags: ["Cluster"] })
    .get("/admin/nodes", ({ request }) => source.nodes(grantOf(request)), {
      ...requires("node_read"),
      response: {
        200: response(NodesResponse, "The nodes, ordered by id; empty until the metadata is loaded", {
          nodes: [NODE_EXAMPLE],
          nodeCount: 1,
        }),
      },
      detail: {
        summary: "List the nodes of the cluster",
        description: "Returns every node that has ever registered and was not removed, with the number of streams it owns.",
      },
    })
    .post("/admin/nodes/:id", async ({ params, body }) => source.setSlots(params.id, body.slots), {
      ...requires("update_node_slots"),
      params: NodeParams,
      transform: parseNodeId,
      ...jsonBody(SlotsRequest, {
        description: "The new weight",
        example: { slots: 4 },
        ifEmpty: { send: `{"slots": N} with N from 0 to ${SLOTS_MAX}` },
      }),
      response: {
        200: response(NodeResponse, "The updated node", { ...NODE_EXAMPLE, slots: 4 }),
        400: invalidBody("slots of the body is -1: Expected integer to be greater or equal to 0"),
        404: UNKNOWN_NODE,
        413: BODY_TOO_LARGE,
        503: UNAVAILABLE,
      },
      detail: {
        summary: "Set the slots of a node",
        description:
          "Slots are a node's capacity weight. The node that runs maintenance moves streams, a few at a time, until each node has its share. " +
          "With 0 slots a node receives no streams and all of its streams move to other nodes; it serves them until they have moved. " +
          "The setting survives restarts until the node is started with a different `--slots` than before.",
      },
    })
    .delete("/admin/nodes/:id", async ({ params }) => source.removeNode(params.id), {
      ...requires("update_node_slots"),
      ...audits("remove_node", ({ params }: { params: { id: number } }) => String(params.id)),
      params: NodeParams,
      transform: parseNodeId,
      parse: "none",
      response: {
        200: response(RemovedNodeResponse, "The node was removed", { nodeId: 2, removed: true }),
        400: failure("The id is not an integer", `node id "x" is not an integer from ${NODE_ID_MIN} to ${NODE_ID_MAX}`),
        404: UNKNOWN_NODE,
        409: failure("The node is live or being recovered", "node 2 at http://127.0.0.1:4437 is live; stop it first"),
        503: UNAVAILABLE,
      },
      detail: {
        summary: "Remove a node permanently",
        description:
          "Removes a node that was stopped, or that died and was recovered, from the lists. Its streams are already unowned or belong to its successor. " +
          "A node that is live or being recovered cannot be removed. Starting a node with the same id makes it a member again.",
      },
    });
}

/** Converts the `id` parameter to a number. Accepts decimal digits only, whereas Elysia's `t.Numeric` also accepts `1e3` and `0x10`. */
function parseNodeId({ params }: { params: { id: number } }): void {
  const text = String(params.id);
  params.id = /^-?\d{1,10}$/.test(text) ? Number(text) : Number.NaN;
  if (params.id >= NODE_ID_MIN && params.id <= NODE_ID_MAX) return;
  const message = `node id ${quoteInput(text)} is not an integer from ${NODE_ID_MIN} to ${NODE_ID_MAX}`;
  throw new PicoError("bad_request", message, { what: "node id" });
}
