/** Lists for a token on a node that does not have the groups in memory. */
import { expect, spyOn, test } from "bun:test";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { Authenticator } from "../../../src/services/auth/authenticator.ts";
import { Coordinator } from "../../../src/services/groups/coordinator/coordinator.ts";
import { groupStreamName } from "../../../src/services/groups/core/group-service.ts";
import { markOf } from "../../../src/services/groups/core/mark-format.ts";
import { GroupAccess } from "../../../src/services/groups/group-access.ts";
import { settled } from "../../support/manual-clock.ts";
import { create, NodeGroup } from "../ownership/node-group.ts";

const MANY = Array.from({ length: 12 }, (_, at) => `/acme/${"x".repeat(200)}${at}`);

async function commit(node: NodeCore, group: string, streams: readonly string[]): Promise<void> {
  for (const stream of streams) await create(node, stream);
  const commits = streams.map((unit) => ({ unit, streamId: null, position: 0, metadata: null }));
  await settled(node.groups.commit(group, commits, null));
}

/** Returns a function that lists the groups for a new token with the prefix `/acme/`. */
async function issueLister(nodes: NodeGroup, issuer: NodeCore): Promise<(node: NodeCore) => Promise<readonly string[]>> {
  const { token } = await settled(
    issuer.tokens.issue(null, "acme", { ops: ["read"], streams: [{ prefix: "/acme/" }], audiences: ["pico"] }),
  );
  const authenticator = new Authenticator({ clock: nodes.clock, metadata: issuer.metadata, secret: () => null });
  const filter = new GroupAccess(await authenticator.authenticate(token, "pico")).listFilter("");
  return async (node) => (await settled(node.groups.list(filter, null, 100))).groups;
}

function markedStreams({ metadata }: NodeCore, group: string): readonly string[] | undefined {
  const entry = metadata.view.streamByName(groupStreamName(group));
  return entry === null ? undefined : markOf(entry)?.streams?.names;
}

test("another node lists the groups of a token's streams without loading any, and follows a change", async () => {
  using nodes = new NodeGroup();
  const owner = await nodes.start(1, { slots: 0 });
  const other = await nodes.start(2, { slots: 0 });
  const list = await issueLister(nodes, owner);
  const groups = { billing: ["/acme/orders"], foreign: ["/other/orders"], many: MANY, mixed: [...MANY, "/other/orders"] };
  for (const [group, streams] of Object.entries(groups)) await commit(owner, group, streams);
  await nodes.until("all groups have marks", () => Object.keys(groups).every((group) => markedStreams(other, group) !== undefined));
  using loads = spyOn(Coordinator, "load");
  expect(await list(other)).toEqual(["billing", "many", "mixed"]);
  await commit(owner, "foreign", ["/acme/orders"]);
  await nodes.until("the mark has changed", () => markedStreams(other, "foreign")?.length === 2);
  expect(await list(other)).toEqual(["billing", "foreign", "many", "mixed"]);
  expect(loads).not.toHaveBeenCalled();
});

test("a group with no mark or that of an older node is listed only by its name, until it is marked in the background", async () => {
  using nodes = new NodeGroup();
  const previous = await nodes.start(1);
  for (const group of ["/acme/named", "older", "unmarked"]) await commit(previous, group, ["/acme/orders"]);
  const scopeId = previous.metadata.view.streamByName(groupStreamName("older"))?.streamId ?? 0;
  previous.abandon();
  const node = await nodes.start(1);
  await settled(node.metadata.propose({ type: "set_options", scopeId, options: { groupProtocol: "http" }, retention: {} }).outcome);
  const list = await issueLister(nodes, node);
  expect(await list(node)).toEqual(["/acme/named"]);
  await nodes.until("both have marks", () => ["older", "unmarked"].every((group) => markedStreams(node, group) !== undefined), 180_000);
  expect(await list(node)).toEqual(["/acme/named", "older", "unmarked"]);
});
