/** Consumer groups over HTTP: on a single node, and through a node that forwards to the coordinator. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { join as joinPath } from "node:path";
import { serveNode } from "../../../support/command.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { startSplitCluster } from "../../../support/split-cluster.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { type Endpoints, errorOf, TopicRequests } from "../topics/topic-requests.ts";

setDefaultTimeout(120_000);

interface Member {
  memberId: string;
  generation: number;
  revision: number;
  assignment: string[];
  units: { unit: string; id: number; position: number | null; skipped: number }[];
}

let groupCount = 0;

class GroupRequests {
  constructor(
    public base: string,
    readonly name = `group/${groupCount++} é`,
  ) {}

  send(method: string, path = "", body?: object) {
    return fetch(`${this.base}/_groups/${encodeURIComponent(this.name)}${path}`, { method, body: JSON.stringify(body) });
  }

  async json<T = Member>(method: string, path = "", body?: object): Promise<T> {
    const response = await this.send(method, path, body);
    if (response.status !== 200) throw new Error(await errorOf(Promise.resolve(response)));
    return (await response.json()) as T;
  }

  join(name: string, more = {}) {
    return this.json("POST", "/members", { subscription: [name], sessionTimeoutMs: 300_000, ...more });
  }

  heartbeat({ memberId, generation }: Member, more = {}) {
    return this.send("POST", `/members/${memberId}/heartbeat`, { generation, ...more });
  }

  /** Reports that the member holds only its assignment, and waits for a new one. */
  async next(member: Member, waitMs = 100_000): Promise<Member> {
    const response = await this.heartbeat(member, { revision: member.revision, holding: member.units.map(({ id }) => id), waitMs });
    return { ...member, ...((await response.json()) as object) };
  }

  commit(positions: Record<string, number>, member?: Member) {
    const offsets = Object.fromEntries(Object.entries(positions).map(([unit, position]) => [unit, { position }]));
    return this.send("PUT", "/offsets", { offsets, memberId: member?.memberId, generation: member?.generation });
  }

  async positions(query = "") {
    const { offsets } = await this.json<{ offsets: Record<string, { position: number }> }>("GET", `/offsets${query}`);
    return Object.fromEntries(Object.entries(offsets).map(([unit, { position }]) => [unit, position]));
  }
}

describe.each(["one node", "proxy"] as const)("%s", (setup) => {
  let endpoints: Endpoints;
  let coordinator: string;
  let stop: () => Promise<unknown>;
  const topic = (headers = {}) => new TopicRequests(endpoints).create(headers);

  /** Creates the group on the first node. */
  async function group() {
    const created = new GroupRequests(coordinator);
    await created.send("DELETE", `/members/${(await created.join("/none", { incremental: true })).memberId}`);
    created.base = endpoints.pico;
    return created;
  }

  beforeAll(async () => {
    if (setup === "one node") {
      const node = await MemoryNode.start();
      [endpoints, coordinator, stop] = [node, node.pico, () => node[Symbol.asyncDispose]()];
      return;
    }
    const cluster = await startSplitCluster(setup, ["--log-level", "error"]);
    endpoints = { pico: cluster.other.picoUrl, durableStreams: cluster.other.durableStreamsUrl };
    [coordinator, stop] = [cluster.owner.picoUrl, () => cluster.stop()];
  });
  afterAll(() => stop());

  test("a second member gets its share once the first has committed and joined again", async () => {
    const [t, g] = [await topic({ "pico-partitions": "2" }), await group()];
    const [zero, one] = [`${t.name}?partition=0`, `${t.name}?partition=1`];
    const first = await g.join(t.name);
    expect([first.memberId, first.assignment]).toEqual([expect.stringMatching(/^pico-[0-9a-f-]{36}$/), [zero, one]]);
    const joining = g.join(t.name, { clientId: "second" });
    while ((await g.heartbeat(first)).status === 204);
    expect(await errorOf(g.send("GET", `/members/${first.memberId}?generation=${first.generation}`))).toMatch(/^409 rebalance_in_progress/);
    expect((await g.commit({ [zero]: 3, [one]: 4 }, first)).status).toBe(204);
    const [again, second] = [await g.join(t.name, { memberId: first.memberId }), await joining];
    expect([again.generation, again.assignment, second.units]).toMatchObject([first.generation + 1, [zero], [{ unit: one, position: 4 }]]);
    expect(await errorOf(g.commit({ [zero]: 5 }, first))).toMatch(/^409 illegal_generation/);
    expect(await errorOf(g.commit({ [zero]: 5, [one]: 5 }, again))).toMatch(/^409 conflict: the member does not hold/);
    expect([await g.positions(), await g.positions(`?stream=/x&stream=${encodeURIComponent(one)}`)]).toEqual([
      { [zero]: 3, [one]: 4 },
      { [one]: 4 },
    ]);
  });

  test("errors about a member come in the order unknown, fenced, generation", async () => {
    const g = await group();
    const member = await g.join("/none", { instanceId: "x" });
    const wrong = { ...member, generation: 99 };
    expect(await errorOf(g.heartbeat({ ...wrong, memberId: "nobody" }, { instanceId: "y" }))).toMatch(/^404 unknown_member/);
    expect(await errorOf(g.heartbeat(wrong, { instanceId: "y" }))).toMatch(/^403 fenced/);
    expect(await errorOf(g.heartbeat(wrong, { instanceId: "x" }))).toMatch(/^409 illegal_generation/);
    expect(await errorOf(g.send("DELETE"))).toMatch(/^409 conflict/);
    expect((await g.send("DELETE", `/members/${member.memberId}`)).status).toBe(204);
    expect(await errorOf(g.send("DELETE", `/members/${member.memberId}`))).toMatch(/^404 unknown_member/);
    expect((await g.send("DELETE")).status).toBe(204);
    for (const method of ["GET", "DELETE"]) expect(await errorOf(g.send(method))).toMatch(/^404 not_found: there is no group/);
    expect(await g.positions()).toEqual({});
  });

  test("a member that stops sending heartbeats loses its units", async () => {
    const [t, g] = [await topic(), await group()];
    await g
      .join(t.name, { sessionTimeoutMs: 1000, rebalanceTimeoutMs: 300_000 })
      .catch((error) => expect(String(error)).toContain("unknown_member"));
    expect((await g.join(t.name)).assignment).toEqual([t.name]);
  });

  test("the children of a segment are assigned once all their parents are committed to the end", async () => {
    const [t, g] = [await topic({ "pico-segments": "1..2" }), await group()];
    const unit = (id: number) => `${t.name}?segment=${id}`;
    for (const change of [{ split: 0 }, { merge: [1, 2] }]) {
      await t.batch("a");
      await t.reshape(change);
    }
    const ends = (await t.segments()).map(({ finalSeq }) => finalSeq ?? 0);
    let member = await g.join(t.name, { incremental: true });
    const seen = [member.assignment];
    expect(await g.json("GET")).toMatchObject({
      units: [{ lag: 16, blockedBy: [] }, { blockedBy: [unit(0)] }, {}, { lag: 0, blockedBy: [unit(1), unit(2)] }],
    });
    for (const id of [0, 1, 2]) {
      const waiting = g.next(member);
      expect((await g.commit({ [unit(id)]: ends[id] ?? 0 }, member)).status).toBe(204);
      member = await waiting;
      seen.push(member.assignment);
    }
    expect(seen).toEqual([[unit(0)], [unit(1), unit(2)], [unit(2)], [unit(3)]]);
    const waiting = g.next(member);
    await t.reshape({ split: 3 });
    expect((await waiting).assignment).toEqual([unit(4), unit(5)]);
  });

  test("offsets survive growth and report what was trimmed, but do not pass to a new stream of the same name", async () => {
    const [t, g] = [await topic(), await group()];
    expect(await errorOf(t.batch("a"))).toStartWith("200");
    expect(await errorOf(g.commit({ [t.name]: 2 }))).toStartWith("204");
    expect(await errorOf(t.post("", { "pico-trim-seq": "5" }))).toStartWith("20");
    expect(await g.json("GET")).toMatchObject({ state: "Empty", units: [{ unit: t.name, position: 2, nextSeq: 16 }] });
    expect(await errorOf(t.patch({ partitions: 2 }))).toStartWith("200");
    let member = await g.join(t.name, { incremental: true });
    expect(member.units).toMatchObject([{ unit: `${t.name}?partition=0`, position: 5, skipped: 3 }, { position: null }]);
    const id = member.units[0]?.id;
    expect(await errorOf(fetch(t.url, { method: "DELETE" }))).toStartWith("204");
    await t.create({});
    while (member.assignment[0] !== t.name) member = await g.next(member);
    expect([member.units[0]?.position, await g.positions()]).toEqual([null, {}]);
    expect(await errorOf(g.send("PUT", "/offsets", { offsets: { [t.name]: { position: 9, id } } }))).toMatch(/^404 .*created again/);
  });

  test.each([
    ["POST", "/members", {}, "400 .*subscription must be a list"],
    ["POST", "/members", { subscription: ["orders"] }, "400 .*does not begin with a slash"],
    [
      "POST",
      "/members",
      { subscription: ["/a"], sessionTimeoutMs: 999 },
      "400 .*sessionTimeoutMs must be a whole number from 1000 to 300000; it is 999",
    ],
    ["POST", "/members", { subscription: ["/a"], memberId: "old" }, "404 unknown_member"],
    ["PUT", "/offsets", { offsets: {} }, "400 .*at least one unit"],
    ["PUT", "/offsets", { offsets: { "/a": { position: -1 } } }, "400 .*position must be"],
    ["PUT", "/offsets", { offsets: { "/a": { position: 1 } }, memberId: "m" }, "400 .*both memberId and generation"],
    ["PUT", "/offsets", { offsets: { "/missing": { position: 1 } } }, "404 not_found: there is no unit"],
    ["POST", "/offsets", {}, "405"],
    ["POST", "/constructor", {}, "404 .*%2F"],
  ])("%s %s with %j creates no group", async (method, path, body, error) => {
    const g = new GroupRequests(endpoints.pico);
    expect(await errorOf(g.send(method, path, body))).toMatch(new RegExp(`^${error}`));
    expect((await g.send("GET")).status).toBe(404);
  });

  test("groups are listed in pages by any node, and are not among the streams", async () => {
    const t = await topic();
    for (const name of ["list/c", "list/a", "list/b"]) await new GroupRequests(coordinator, name).commit({ [t.name]: 1 });
    const page = async (more = "") =>
      (await (await fetch(`${endpoints.pico}/_groups?prefix=list/&limit=2${more}`)).json()) as { next?: string };
    const first = await page();
    expect([first, await page(`&cursor=${first.next}`)]).toEqual([
      { items: ["list/a", "list/b"], next: expect.any(String) },
      { items: ["list/c"] },
    ] as object[]);
    expect(await (await fetch(`${endpoints.pico}/?prefix=`)).text()).not.toContain("list/a");
  });
});

test("members and offsets survive a restart, after many more commits than the group's stream keeps", async () => {
  await using directory = await makeTemporaryFolder();
  let node = await serveNode(joinPath(directory.path, "data"));
  const t = await new TopicRequests({ pico: node.picoUrl, durableStreams: node.durableStreamsUrl }).create({ "pico-partitions": "2" });
  const g = new GroupRequests(node.picoUrl);
  const [zero, one] = [`${t.name}?partition=0`, `${t.name}?partition=1`];
  const member = await g.join(t.name);
  await g.commit({ [zero]: 7 }, member);
  for (let position = 1; position <= 200; position++)
    await g.send("PUT", "/offsets", { offsets: { [one]: { position, metadata: "m".repeat(4000) } } });
  expect(await node.stop()).toBe(0);
  node = await serveNode(joinPath(directory.path, "data"));
  g.base = node.picoUrl;
  const found = [(await g.heartbeat(member)).status, await g.positions()];
  expect(await node.stop()).toBe(0);
  expect(found).toEqual([204, { [zero]: 7, [one]: 200 }]);
});

test("a list by use begins with the groups that have members, and has pages", async () => {
  await using node = await MemoryNode.start();
  await fetch(`${node.pico}/orders`, { method: "PUT" });
  for (const name of ["app/left-1", "app/left-2", "other"]) {
    await new GroupRequests(node.pico, name).send("PUT", "/offsets", { offsets: { "/orders": { position: 0 } } });
  }
  await new GroupRequests(node.pico, "app/workers").send("POST", "/members", { subscription: ["/orders"], sessionTimeoutMs: 300_000 });
  const list = (query: string) => fetch(`${node.pico}/_groups?order=use&${query}`);
  const first = (await (await list("limit=1")).json()) as { next: string };
  expect(first).toEqual({ items: ["app/workers"], next: expect.any(String) });
  const rest = (await (await list(`limit=3&cursor=${first.next}`)).json()) as { items: string[]; next?: string };
  expect([rest.items.sort(), rest.next]).toEqual([["app/left-1", "app/left-2", "other"], undefined]);
  expect(await (await list("prefix=oth")).json()).toEqual({ items: ["other"] });
  const { next } = (await (await fetch(`${node.pico}/_groups?limit=1`)).json()) as { next: string };
  expect((await list(`cursor=${next}`)).status).toBe(400);
});
