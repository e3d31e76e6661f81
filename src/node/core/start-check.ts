/** The checks before a node registers. They find every obstacle first, and then refuse the start once, or log what it accepts. */
import { sameRegistration } from "../../domain/identity/registration.ts";
import { isPicoError } from "../../lib/errors.ts";
import { COMMAND_VERSION } from "../../metadata/commands/features.ts";
import { lastReportedDurableNumber } from "../../metadata/membership/heartbeat-payload.ts";
import { findStoreObstacles, hasWalLocation, startRefusal } from "../consistency/consistency-check.ts";
import { findMirroredLoss } from "../consistency/mirror-check.ts";
import { acceptMissingObjects } from "../consistency/missing-objects.ts";
import { describeAccepted, type Obstacle } from "../consistency/obstacles.ts";
import { firstLostNumber, inspectWithHoles, lostSegmentObstacle } from "../consistency/wal-holes.ts";
import { findPossibleClone } from "./moved-database.ts";
import type { OldNodeWatch } from "./old-nodes.ts";
import { awaitPredecessor, type RegistrationDeps } from "./registration.ts";
import { acceptUnsharedStores, findUnsharedStores } from "./shared-store-check.ts";

/** Returns the obstacles that `--accept-missing` has passed. Without that flag, it throws the error of `startRefusal` if there is any. */
export async function checkStart(deps: RegistrationDeps, oldNodes: OldNodeWatch): Promise<Obstacle[]> {
  const { metadata, mirror, sql, settings, log } = deps;
  const { clusterId, nodeId, databaseMovedFrom, acceptsMissing = false } = settings;
  const isMirroredPostgres = mirror !== null && settings.canDatabaseFailOver === true;
  if (!isMirroredPostgres) await mirror?.check();
  const obstacles = [
    ...(await findPossibleClone(deps)),
    ...(await findStoreObstacles({
      ...deps,
      clusterId,
      clusterIdentity: metadata.clusterIdentity,
      nodeId,
      lastReportedSegment: (name) => lastReportedDurableNumber(sql, name),
      // With the flag, the registration waits for the predecessor anyway.
      assertDead: async (entry) => acceptsMissing || awaitPredecessor(entry, deps, oldNodes, null),
      databaseMovedFrom,
      hasUnmirroredMarkers: isMirroredPostgres,
    })),
    ...(isMirroredPostgres ? await findMirroredLoss(() => mirror.check()) : []),
    ...(await findUnsharedStores(deps)),
  ];
  // An ordinary start leaves this to the recovery, so that it reads the WAL only once. A hole is then its only obstacle.
  // That would be too late after a node of an older release, because registering may shut that release out.
  const predecessor = metadata.view.currentRegistration(nodeId);
  const followsOldNode = predecessor !== null && predecessor.commandVersion < COMMAND_VERSION;
  const hasOtherObstacle = obstacles.some(({ kind }) => kind !== "late_objects");
  if (acceptsMissing || hasOtherObstacle || followsOldNode) obstacles.push(...(await findLostSegments(deps)));
  if (!acceptsMissing && obstacles.length > 0) throw startRefusal(obstacles);
  if (!acceptsMissing) return [];
  await acceptUnsharedStores(deps);
  for (const obstacle of obstacles) log.warn(describeAccepted(obstacle, "--accept-missing"));
  await acceptMissingObjects({ ...deps, clusterId }, log);
  return obstacles;
}

async function findLostSegments(deps: RegistrationDeps): Promise<Obstacle[]> {
  const { metadata, sql, wal, settings } = deps;
  const obstacles: Obstacle[] = [];
  for (const entry of [...metadata.view.unendedRegistrations()]) {
    if (entry.name.nodeId !== settings.nodeId || settings.isWalPrivate === true) continue;
    const isHere = hasWalLocation(entry, wal) || (await wal.registrations()).some((name) => sameRegistration(name, entry.name));
    if (!isHere) continue;
    const reportedNumber = await lastReportedDurableNumber(sql, entry.name);
    const taken = await inspectWithHoles(deps, entry).catch((error: unknown) => {
      // The recovery reports it.
      if (isPicoError(error, "corrupt")) return null;
      throw error;
    });
    if (taken === null) continue;
    const number = firstLostNumber(taken, entry, reportedNumber);
    if (number !== null) obstacles.push({ ...lostSegmentObstacle(entry, number), ...(taken.holes.length > 0 && { isHole: true }) });
  }
  return obstacles;
}
