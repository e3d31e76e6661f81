/**
 * Performs each row of the page on permissions, in each way that a user can. It must succeed with exactly the rights that the row names,
 * and be refused if one is missing, whatever else the token has. Granting what the refusal names must make it succeed.
 */
import { afterAll, describe, expect, test } from "bun:test";
import { inspect } from "node:util";
import type { Matcher } from "../../src/domain/auth/matcher.ts";
import { AUDIENCES, PERMISSIONS, type Permission, STREAM_PERMISSIONS, type StreamPermission } from "../../src/domain/auth/scope.ts";
import { KAFKA_ON_ANY_PORT, startKafkaCluster } from "../api/kafka/support/nodes.ts";
import { startSqsNode } from "../api/sqs/support/sqs-node.ts";
import { IS_LONG_RUN } from "../support/long-run.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";
import { type Action, type Actions, NotListed, type Way } from "./permissions/action.ts";
import { ADMIN_ACTIONS } from "./permissions/admin-actions.ts";
import { Caller, REQUIRES_TOKENS } from "./permissions/caller.ts";
import { GROUP_ACTIONS } from "./permissions/group-actions.ts";
import { type NamedRights, rightsNamedIn } from "./permissions/named-rights.ts";
import { type Row, readRows } from "./permissions/page.ts";
import { QUEUE_ACTIONS } from "./permissions/queue-actions.ts";
import { RELAY_ACTIONS } from "./permissions/relay-actions.ts";
import { STREAM_ACTIONS } from "./permissions/stream-actions.ts";

const CASE_MS_MAX = 120_000;
const ACTIONS: Actions = { ...STREAM_ACTIONS, ...RELAY_ACTIONS, ...GROUP_ACTIONS, ...QUEUE_ACTIONS, ...ADMIN_ACTIONS };
/** How the protocols, the client and the command word a refusal. kafkajs drops the code if it is refused a group's coordinator. */
const REFUSAL = /permission_denied|status 403|does not (allow|cover)|AUTHORIZATION_FAILED|GroupCoordinatorNotFound|AccessDenied/;
/** The refusals from which `rightsNamedIn` cannot tell what to grant. */
const NAMES_NO_RIGHT = [
  // These responses have no message, or their client drops it.
  /HEAD \S+ got status 403/,
  /Kafka's response has only the code/,
  /KafkaJS/,
  // The token may not learn the names of these streams.
  /does not cover (the stream of this payload|(all streams|any stream) of this group)/,
  // This one names an id, and not a stream.
  /does not cover the token id/,
];

/** What each entry of the last column stands for, given the scene's stream. */
const PLACES: Readonly<Record<string, (stream: string) => readonly Matcher[]>> = {
  "the stream": (stream) => [{ exact: stream }],
  "the source": (stream) => [{ exact: stream }],
  "the fork": (stream) => [{ exact: `${stream}-fork` }],
  "the destination": (stream) => [{ exact: `${stream}-other` }],
  "the dead letters": (stream) => [{ exact: `${stream}/dead` }, { exact: `${stream}-other` }],
  "the finished jobs": (stream) => [{ exact: `${stream}/finished` }],
  "the output": (stream) => [{ prefix: `${stream}/output/` }],
  "the prefix": (stream) => [{ prefix: `${stream}/` }],
  "the root": (stream) => [{ prefix: `${stream}/` }],
  "the token's id": () => [],
};

interface Rights {
  readonly ops: readonly Permission[];
  readonly places: readonly string[];
  /** If set, the places have `ops` as their own, and the token has these operations on another stream. */
  readonly elsewhere?: readonly StreamPermission[];
}

const node = await startSqsNode({ ...REQUIRES_TOKENS, kafka: KAFKA_ON_ANY_PORT });
const cluster = await startKafkaCluster({ ...REQUIRES_TOKENS, slots: 1 });
const folder = await makeTemporaryFolder();
let attemptCount = 0;
/** Null if the last attempt that failed got a list without its item. */
let lastRefusal: Refusal | null = null;

afterAll(async () => {
  await node[Symbol.asyncDispose]();
  await cluster[Symbol.asyncDispose]();
  await folder[Symbol.asyncDispose]();
});

interface Refusal {
  readonly text: string;
  /** The name of the scene in which it happened. */
  readonly name: string;
}

/** Returns "allowed", "refused", or any other failure as text. With `earlier`, the token also gets what that refusal has named. */
async function attempt(
  { prepare, needsCluster }: Action,
  way: Way,
  { ops, places, elsewhere }: Rights,
  earlier?: Refusal,
): Promise<string> {
  attemptCount += 1;
  const root = Caller.root(needsCluster ? cluster.first.http : node);
  const name = `case${attemptCount}x`;
  const named: NamedRights = rightsNamedIn(earlier?.text.replaceAll(earlier.name, name) ?? "");
  const scene = { root, name, stream: `/${name}`, folder: folder.path, prepared: "" };
  const prepared = String(await prepare?.(root, scene));
  const streams = places.flatMap((place) => PLACES[place]?.(scene.stream) ?? []);
  const tokens = places.includes("the token's id") ? [{ exact: name }] : [];
  const granted = { ops: [...new Set([...ops, ...named.ops])], streams: [...streams, ...named.streams] };
  const own = STREAM_PERMISSIONS.filter((operation) => granted.ops.includes(operation));
  const rights =
    elsewhere === undefined
      ? granted
      : { ops: elsewhere, streams: [{ prefix: "/elsewhere" }, ...granted.streams.map((matcher) => ({ ...matcher, ops: own }))] };
  const caller = await root.issue(`holder${attemptCount}`, { ...rights, tokens, audiences: AUDIENCES });
  try {
    await way(caller, { ...scene, prepared });
    return "allowed";
  } catch (error) {
    const text = inspect(error, { depth: 5 });
    lastRefusal = error instanceof NotListed ? null : { text, name };
    return error instanceof NotListed || REFUSAL.test(text) ? "refused" : text;
  }
}

/** Returns each choice of one operation for each need. A token must have some operation, even if any will do. */
function leastRights({ needs, places }: Row): Rights[] {
  if (needs.length === 0) return [{ ops: ["close"], places }];
  let choices: Permission[][] = [[]];
  for (const need of needs) choices = choices.flatMap((chosen) => need.map((operation) => [...chosen, operation]));
  return choices.map((ops) => ({ ops, places }));
}

/** Returns the rights that lack one need or one place, and have every other operation. */
function lackingRights({ needs, places }: Row): Rights[] {
  const withoutNeed = needs.map((need) => {
    const sufficient = need.includes("view") ? [...need, "read"] : need;
    return { ops: PERMISSIONS.filter((operation) => !sufficient.includes(operation)), places };
  });
  const withoutPlace = places.map((missing) => ({ ops: PERMISSIONS, places: places.filter((place) => place !== missing) }));
  return [...withoutNeed, ...withoutPlace];
}

/** Returns the rights that have every operation on another stream. On the row's places, they have all but one need, or only the needs. */
function rightsOnTwoStreams(row: Row): { readonly lacking: Rights[]; readonly least: Rights[] } {
  const isOnStreams = row.needs.flat().every((operation) => STREAM_PERMISSIONS.some((each) => each === operation));
  if (!isOnStreams) return { lacking: [], least: [] };
  const withElsewhere = (rights: Rights): Rights => ({ ...rights, elsewhere: STREAM_PERMISSIONS });
  return { lacking: lackingRights(row).slice(0, row.needs.length).map(withElsewhere), least: leastRights(row).map(withElsewhere) };
}

/**
 * The client and the command pass on the refusals of HTTP. If the row has that way too, CI tries them with only one set of lacking
 * rights, which shows that they do.
 */
function refusedRights(row: Row, action: Action, wayName: string): Rights[] {
  return lackingRights(row).slice(0, repeatsHttp(action, wayName) && !IS_LONG_RUN ? 1 : undefined);
}

function repeatsHttp(action: Action, wayName: string): boolean {
  return "HTTP" in action.ways && (wayName === "client" || wayName === "pico");
}

const rows = readRows();

test("the page has the actions and places of this test", () => {
  expect(rows.map(({ action }) => action).sort()).toEqual(Object.keys(ACTIONS).sort());
  expect([...new Set(rows.flatMap(({ places }) => places))].sort()).toEqual(Object.keys(PLACES).sort());
});

test("the client reports a missing stream as such to a token without head", async () => {
  const scope = { ops: ["append", "create", "trim"], streams: [{ exact: "/missing" }], audiences: AUDIENCES } as const;
  const topic = (await Caller.root(node).issue("without-head", scope)).client.topic("/missing");
  const notFound = { code: "not_found" };
  await expect(topic.describe()).rejects.toMatchObject(notFound);
  await expect(topic.updateSettings({ retentionMs: 1000 })).rejects.toMatchObject(notFound);
  await expect(topic.producer({ id: "p", claim: true }).append("record")).rejects.toMatchObject(notFound);
});

for (const row of rows) {
  const action = ACTIONS[row.action] ?? { ways: {} };
  describe(row.action, () => {
    test.each(Object.entries(action.ways))(
      "%s needs exactly the rights of its row",
      async (wayName, way) => {
        for (const rights of leastRights(row)) expect(await attempt(action, way, rights), JSON.stringify(rights)).toBe("allowed");
        for (const rights of refusedRights(row, action, wayName)) {
          expect(await attempt(action, way, rights), JSON.stringify(rights)).toBe("refused");
          const refusal = lastRefusal;
          if (refusal === null || NAMES_NO_RIGHT.some((pattern) => pattern.test(refusal.text))) continue;
          expect(await attempt(action, way, rights, refusal), `after granting what this names: ${refusal.text}`).toBe("allowed");
        }
      },
      CASE_MS_MAX,
    );

    const { lacking, least } = rightsOnTwoStreams(row);
    const protocols = Object.entries(action.ways).filter(([wayName]) => !repeatsHttp(action, wayName));
    test.each(least.length === 0 ? [] : protocols)(
      "%s needs those rights on its own streams, whatever the token may do elsewhere",
      async (_, way) => {
        for (const rights of least) expect(await attempt(action, way, rights), JSON.stringify(rights)).toBe("allowed");
        for (const rights of lacking) expect(await attempt(action, way, rights), JSON.stringify(rights)).toBe("refused");
      },
      CASE_MS_MAX,
    );
  });
}
