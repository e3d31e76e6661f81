/**
 * Crosses each damage with each remedy, with what was on the damaged node, and with the state of the other node. Node 1 is the damaged one.
 *
 * Afterwards, a record that is appended at once must reach every reader. And each earlier job must still be there, have ended, or be
 * counted as lost.
 */
import { expect } from "bun:test";
import { Application } from "./application.ts";
import { CLUSTER_ID, World } from "./world.ts";

const DAMAGES = ["none", "the WAL's tail", "a hole", "a lost WAL", "a lost object", "a rolled-back database"];
const REMEDIES = ["--accept-missing", "a backup and a restore", "a restore from the mirror"];
const PLACEMENTS = ["the records", "the readers' state", "the dead letters", "all"];
const OTHER_NODES = ["running", "stopped", "crashed"];
const ARCHIVE = "s3://archive";
/** An operator, or a service manager, takes at least this long to react. */
export const REACTION_MS = 3000;

export const ACCIDENTS = DAMAGES.flatMap((damage) =>
  REMEDIES.flatMap((remedy) => PLACEMENTS.flatMap((placement) => OTHER_NODES.map((other) => ({ damage, remedy, placement, other })))),
);

/**
 * A pair of a damage and a remedy has twelve accidents, so every thirteenth gives each pair another placement and state. A lost WAL is
 * added where the readers, or the dead letters, outlive the rest.
 */
export const SAMPLE = ACCIDENTS.filter(
  ({ damage, placement, other }, index) =>
    index % 13 === 0 || (damage === "a lost WAL" && other === "stopped" && ["the records", "the dead letters"].includes(placement)),
);

export const TITLE = "damage: $damage; remedy: $remedy; on that node: $placement; the other node: $other";

export async function checkAccident(accident) {
  await using world = await World.create();
  const cluster = world.cluster("original", {}, { isMirrored: accident.remedy === "a restore from the mirror" });
  const before = await runApplication(cluster, accident);
  await cause(accident, cluster, before);
  const application = new Application(await REMEDY_STEPS[accident.remedy](cluster, accident));

  /** A lost object stays lost, so whatever needs it may fail, as long as it says so. */
  const check = (run) =>
    run().catch((error) => {
      if (accident.damage !== "a lost object" || !/is missing/.test(error.message)) throw error;
    });
  const offset = await check(() => application.append("new"));
  if (offset === undefined) return;
  await check(async () => expect(await application.groupPosition(), "the group's position").toBeLessThanOrEqual(offset));
  await check(async () => expect(await application.subscriptionPosition(), "the subscription's position").toBeLessThanOrEqual(offset));
  await check(() => checkQueue(application, accident));
  await check(async () => {
    await application.flush("/s");
    expect(await application.exported()).toContain("new");
  });
  await check(async () => {
    await application.flush("/t");
    expect(await application.tableRows()).toContain("new");
  });
}

/** The work before the save point is in data objects, and that after it is only in the WALs, or in the newest object. */
async function runApplication(cluster, { placement, damage }) {
  const { world } = cluster;
  const [damaged, other] = [await cluster.start(1), await cluster.start(2)];
  await world.clock.advance(1000);
  const nodeOf = (part) => (placement === part || placement === "all" ? damaged : other);
  const application = new Application(cluster);
  await application.create({ records: nodeOf("the records"), readers: nodeOf("the readers' state"), letters: nodeOf("the dead letters") });
  const upload = () => world.finish(Promise.all([damaged, other].map(({ engine }) => engine.uploadNow())));

  for (const body of ["early: done", "early: dead", "early: dies late", "early: leased"]) await application.append(body);
  const early = await application.receive();
  await application.ack(early.get("early: done"));
  await application.reject(early.get("early: dead"));
  await application.commit(4);
  await application.acknowledgeWake(4);
  for (const name of ["/s", "/t"]) await application.flush(name);
  await upload();
  await world.clock.advance(1000);
  const saved = { number: damaged.engine.durableNumber, objects: await dataObjectsOf(cluster), rollBack: cluster.saveDatabase() };

  for (const body of ["late: done", "late: dead", "late: leased"]) await application.append(body);
  const late = await application.receive();
  await application.ack(late.get("late: done"));
  await application.reject(early.get("early: dies late"));
  await application.reject(late.get("late: dead"));
  await application.commit(7);
  await application.acknowledgeWake(7);
  if (damage === "a lost object") await world.finish(damaged.engine.uploadNow());
  if (damage === "a rolled-back database") await upload();
  // Heartbeats report how far each WAL is durable.
  await world.clock.advance(1500);
  return { ...saved, lateObjects: (await dataObjectsOf(cluster)).filter((key) => !saved.objects.includes(key)) };
}

function dataObjectsOf({ store }) {
  return store.keys(`${CLUSTER_ID}/data/`);
}

async function cause({ damage, other }, cluster, { number, lateObjects, rollBack }) {
  const { world, nodes, wal, store } = cluster;
  nodes.get(1).abandon();
  const segments = await wal.keys(`${CLUSTER_ID}/wal/1/`);
  const late = segments.filter((key) => Number(key.split("/").at(-1)) > number);
  if (damage === "the WAL's tail") await wal.delete(late.slice(Math.floor(late.length / 2)));
  if (damage === "a hole") await wal.delete([late[Math.floor((late.length - 1) / 2)]]);
  if (damage === "a lost WAL") await wal.delete(segments);
  if (damage === "a lost object") await store.delete(lateObjects);
  if (other === "stopped") await world.finish(nodes.get(2).stop());
  if (other === "crashed") nodes.get(2).abandon();
  // A node that is running notices a rollback, and exits.
  if (damage === "a rolled-back database") await rollBack();
  await world.clock.advance(REACTION_MS);
}

/** Runs a command, and again with `--force` if it refuses and recommends that. */
async function forceIfNeeded(world, ...words) {
  const output = await world.pico(...words);
  if (output.startsWith("0 ")) return;
  expect(output).toContain("--force");
  expect(await world.pico(...words, "--force")).toStartWith("0 ");
}

/** Starts the nodes that are down. With `mayAccept`, one that refuses or waits is started again with `--accept-missing`. */
async function startNodes(cluster, mayAccept) {
  for (const nodeId of [1, 2]) {
    if (cluster.nodes.get(nodeId)?.phase === "serving") continue;
    await cluster.start(nodeId).catch((error) => {
      if (!mayAccept) throw error;
      return cluster.start(nodeId, { acceptsMissing: true });
    });
  }
  return cluster;
}

export const REMEDY_STEPS = {
  async "--accept-missing"(cluster, { damage }) {
    await cluster.start(1, { acceptsMissing: true });
    if (cluster.nodes.get(2).phase !== "serving") await cluster.start(2, { acceptsMissing: damage === "a rolled-back database" });
    return cluster;
  },

  async "a backup and a restore"(cluster) {
    const { world } = cluster;
    await forceIfNeeded(world, "backup", ...cluster.flags, "--to", ARCHIVE);
    await cluster.close();
    const restored = world.cluster("restored");
    await forceIfNeeded(world, "restore", ...restored.flags, "--from", ARCHIVE);
    return startNodes(restored, false).catch(() => startNodes(restored, true));
  },

  async "a restore from the mirror"(cluster) {
    await cluster.removeDatabase();
    await forceIfNeeded(cluster.world, "restore", ...cluster.flags);
    return startNodes(cluster, true);
  },
};

async function checkQueue(application, { placement, damage }) {
  const ready = await application.receive();
  expect([...ready.keys()]).toContain("new");
  const { leased, lost } = await application.describeQueue();
  const found = new Set([...ready.keys(), ...(await application.deadLetters())]);
  // If the queue's state is lost together with a job's record, nothing shows that the job existed.
  const isTraceable = (body) => body.startsWith("early") || (placement !== "all" && damage !== "a rolled-back database");
  const unfinished = ["early: dead", "early: dies late", "early: leased", "late: dead", "late: leased"].filter(isTraceable);
  const missing = unfinished.filter((body) => !found.has(body));
  const stillLeased = leased - ready.size;
  expect(stillLeased + lost, `the jobs that are leased or counted as lost, of ${missing.join(", ")}`).toBeGreaterThanOrEqual(
    missing.length,
  );

  await application.reject(ready.get("new"));
  expect(await application.deadLetters()).toContain("new");
}
