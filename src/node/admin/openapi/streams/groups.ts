/** The OpenAPI description of consumer groups, at the paths where the admin listener serves them. */
import { type TSchema, Type as t } from "@sinclair/typebox";
import { GROUP_NAME_BYTES_MAX, LIST_LIMIT_DEFAULT, LIST_LIMIT_MAX } from "../../../../lib/limits.ts";
import { Assignment, Commit, Group, GroupList, Heartbeat, Join, Joined, Offsets } from "./group-schemas.ts";
import type { BodySpec, OperationSpec, ParameterSpec, ResponseSpec } from "./operation-spec.ts";
import { Offset, REDIRECT, RETRY_AFTER, type StreamOperation } from "./shared.ts";

export type ErrorSpec = (description: string, code: string, message: string, headers?: typeof RETRY_AFTER) => ResponseSpec;

const MEMBER_ID = "0b6f3c1e-52a7-4d09-8c44-7e1a9d2b5f30";
const ASSIGNMENT = { generation: 1, assignment: ["/jobs"], revision: 1, units: [{ unit: "/jobs", id: 7, position: 2, skipped: 0 }] };
const GROUP = {
  group: "workers",
  state: "Stable",
  generation: 1,
  protocolType: "consumer",
  members: [{ memberId: MEMBER_ID, instanceId: null, clientId: "pico", subscription: ["/jobs"], assignment: ["/jobs"] }],
  units: [{ unit: "/jobs", memberId: MEMBER_ID, position: 2, nextSeq: 3, lag: 1, blockedBy: [] }],
};

const GROUP_NAME: ParameterSpec = {
  name: "group",
  in: "path",
  description: `The group's name: one percent-encoded path segment of at most ${GROUP_NAME_BYTES_MAX} bytes, without control characters.`,
  schema: t.String({ minLength: 1, maxLength: GROUP_NAME_BYTES_MAX }),
  example: "workers",
};
const MEMBER: ParameterSpec = {
  name: "member",
  in: "path",
  description: "The `memberId` that the join returned.",
  schema: t.String({ minLength: 1 }),
  example: MEMBER_ID,
};
const query = (name: string, description: string, schema: TSchema = t.String()): ParameterSpec => ({
  name,
  in: "query",
  description,
  schema,
});
const INSTANCE_ID = query("instanceId", "The `instanceId` that the member joined with.");

const jsonBody = (description: string, schema: TSchema, example: unknown): BodySpec => ({
  description,
  isRequired: true,
  contents: { "application/json": { schema, example } },
});

export function groupOperations(path: string, error: ErrorSpec): StreamOperation[] {
  const anyNode = {
    400: error("Invalid request; the message gives the reason", "bad_request", 'group name "%ff" has a malformed percent escape'),
    403: error("The request's origin is not allowed", "permission_denied", "origin is not allowed; add it with --admin-cors-origin"),
    500: error("Internal error; a change may or may not have taken effect", "unknown_outcome", "the node stopped"),
    503: error("The coordinator is moving or being recovered; retry", "coordinator_unavailable", "this node is stopping", RETRY_AFTER),
  };
  const ofGroup = {
    ...anyNode,
    307: { ...REDIRECT, description: "Another node coordinates the group. Repeat the request there unchanged, including its body" },
    404: error("No such group, unit or route", "not_found", 'there is no group "workers"'),
  };
  const ofMember = {
    ...ofGroup,
    403: error("`instanceId` is not the member's (`fenced`), or the origin is not allowed", "fenced", "the instanceId is not the member's"),
    404: error("The member has left, timed out or been replaced", "unknown_member", "the group has no such member; join again"),
    409: error(
      "The generation is not the member's (`illegal_generation`), the member must join again (`rebalance_in_progress`), " +
        "or the group has Kafka members (`inconsistent_protocol`)",
      "rebalance_in_progress",
      "the group is rebalancing; join again",
    ),
  };
  const tooLarge = error("The body is larger than 1 MiB", "internal", "request body has 1048577 bytes, the limit is 1048576");
  const atLimit = error("The group has reached one of its limits", "capacity_exceeded", "the group has reached its limit of 1000 members");
  const operation = (method: StreamOperation["method"], route: string, spec: Omit<OperationSpec, "tag">): StreamOperation => ({
    path: path + route,
    method,
    spec: { tag: "Consumer groups", ...spec },
  });
  return [
    operation("GET", "", {
      summary: "List groups",
      description: "Returns one page of the cluster's groups. Any node can respond.",
      parameters: [
        query("prefix", "Only names that start with this."),
        query(
          "limit",
          `Names per page: ${LIST_LIMIT_DEFAULT} by default, at most ${LIST_LIMIT_MAX}.`,
          t.String({ pattern: "^\\+?[0-9]*$" }),
        ),
        query("cursor", "The `next` of the previous page."),
      ],
      responses: { ...anyNode, 200: { description: "A page", schema: GroupList, example: { items: ["workers"] } } },
    }),
    operation("GET", "/{group}", {
      summary: "Describe a group",
      description: "Returns the members, and the position and lag in each unit.",
      parameters: [GROUP_NAME],
      responses: { ...ofGroup, 200: { description: "The group", schema: Group, example: GROUP } },
    }),
    operation("DELETE", "/{group}", {
      summary: "Delete a group",
      description: "Deletes the group and its offsets.",
      parameters: [GROUP_NAME],
      responses: {
        ...ofGroup,
        204: { description: "Deleted" },
        409: error("The group has members", "conflict", 'group "workers" still has members (1); stop them first'),
      },
    }),
    operation("POST", "/{group}/members", {
      summary: "Join a group",
      description: "Creates the group if necessary, and responds when the rebalance is complete.",
      parameters: [GROUP_NAME],
      body: jsonBody("What the member reads.", Join, { subscription: ["/jobs"] }),
      responses: {
        ...ofMember,
        200: { description: "The member's units", schema: Joined, example: { memberId: MEMBER_ID, ...ASSIGNMENT, members: [MEMBER_ID] } },
        413: tooLarge,
        429: atLimit,
      },
    }),
    operation("GET", "/{group}/members/{member}", {
      summary: "Get a member's assignment",
      description: "Returns the member's units, and where to start reading each.",
      parameters: [GROUP_NAME, MEMBER, query("generation", "Required: the generation that the join returned.", Offset), INSTANCE_ID],
      responses: { ...ofMember, 200: { description: "The member's units", schema: Assignment, example: ASSIGNMENT } },
    }),
    operation("DELETE", "/{group}/members/{member}", {
      summary: "Leave a group",
      description: "Removes the member, whose units go to the others.",
      parameters: [GROUP_NAME, MEMBER, INSTANCE_ID],
      responses: { ...ofMember, 204: { description: "Removed" } },
    }),
    operation("POST", "/{group}/members/{member}/heartbeat", {
      summary: "Keep a member in its group",
      description: "Send one every third of the session timeout. With `holding`, it waits for a change of the member's assignment.",
      parameters: [GROUP_NAME, MEMBER],
      body: jsonBody("The member's generation, and the units of an incremental member.", Heartbeat, { generation: 1 }),
      responses: {
        ...ofMember,
        200: { description: "With `holding`: the member's units", schema: Assignment, example: ASSIGNMENT },
        204: { description: "The session is renewed" },
        413: tooLarge,
      },
    }),
    operation("GET", "/{group}/offsets", {
      summary: "Get a group's offsets",
      description: "Returns the committed positions. A group that does not exist has none.",
      parameters: [GROUP_NAME, query("stream", "Only these streams, topics or units.", t.Array(t.String()))],
      responses: {
        ...ofGroup,
        200: { description: "The offsets", schema: Offsets, example: { offsets: { "/jobs": { position: 2, metadata: null } } } },
      },
    }),
    operation("PUT", "/{group}/offsets", {
      summary: "Commit offsets",
      description: "Stores all of the positions or none. Without `memberId` and `generation`, it creates the group if necessary.",
      parameters: [GROUP_NAME],
      body: jsonBody("The positions by unit.", Commit, { offsets: { "/jobs": { position: 2 } } }),
      responses: {
        ...ofMember,
        204: { description: "The offsets are durable" },
        404: error("No such unit (`not_found`) or member (`unknown_member`)", "not_found", "there is no stream /jobs"),
        409: error(
          "The generation is not the member's (`illegal_generation`), it does not hold a unit (`conflict`), " +
            "or the group has Kafka members (`inconsistent_protocol`)",
          "conflict",
          "the member does not hold /jobs, so nothing was committed",
        ),
        413: tooLarge,
        429: atLimit,
      },
    }),
  ];
}
