/** Restores of a backup during which a parent has ended. The node of the children was copied before that end, and the parent's after it. */
import { expect, test } from "bun:test";
import { StateLog } from "../../../../src/services/coordination/state-log.ts";
import { hastenParking } from "../../../simulation/cluster/hasten-parking.ts";
import { patchMethod } from "../../../simulation/variants/patch-method.ts";
import { CALL, RECEIVE_CHILD, START } from "../model/cluster/restores.ts";
import { ClusterSession } from "../model/cluster/session.ts";

const BACKUP = [{ do: "beginBackup" }, { do: "copyWal", name: "children" }];
const RESTORE = { do: "restore" };
const CANCEL = { do: "cancel", job: "p" };
/** The parent does not sleep after its call. */
const SUCCESS = [...CALL.slice(0, -1), ...BACKUP, { do: "succeed", job: "p" }];
/** In simulated time. */
const UPKEEP = { do: "pass", forMs: 11_000 };

/** Runs the steps on three nodes, and returns the lookup of the child. */
async function childAfter(steps) {
  const session = new ClusterSession({ cluster: true });
  try {
    await session.start();
    for (const step of steps) await session.run(step);
    const { ref } = session.jobs.find(({ name }) => name === "c");
    return await session.api("children").call("GET", `/messages/${ref}`);
  } finally {
    session.node.crash();
  }
}

/** Makes even a small state write snapshots, and so trim its older records. Returns a function that undoes this. */
function hastenSnapshots() {
  return patchMethod(
    StateLog.prototype,
    "write",
    (write) =>
      function (record) {
        this.snapshotAfterBytes = 0;
        return write.call(this, record);
      },
  );
}

test.each([
  ["has succeeded", SUCCESS],
  ["was cancelled", [...CALL, ...BACKUP, CANCEL]],
  ["was purged", [...CALL, ...BACKUP, { do: "purge" }]],
])("a child is cancelled again if its parent %s", async (_name, steps) => {
  expect(await childAfter([...START, ...steps, RESTORE, UPKEEP])).toMatchObject({ outcome: "cancelled" });
});

test("a child is cancelled again if its parent's steps were parked", async () => {
  using patches = new DisposableStack();
  patches.defer(hastenParking(() => true));
  expect(await childAfter([...START, ...CALL, UPKEEP, ...BACKUP, CANCEL, RESTORE, UPKEEP])).toMatchObject({ outcome: "cancelled" });
});

test("a child is cancelled again if its parent's steps were parked before the queue's last snapshot", async () => {
  using patches = new DisposableStack();
  patches.defer(hastenParking(() => true));
  patches.defer(hastenSnapshots());
  const otherJobs = Array.from({ length: 20 }, (_, index) => [{ do: "send", name: `other ${index}` }, { do: "receive" }]).flat();
  const steps = [...START, ...CALL, UPKEEP, ...otherJobs, UPKEEP, ...BACKUP, CANCEL, RESTORE, UPKEEP];
  expect(await childAfter(steps)).toMatchObject({ outcome: "cancelled" });
});

test("a worker does not get the child before it is cancelled again", async () => {
  const child = await childAfter([...START, ...SUCCESS, RESTORE, RECEIVE_CHILD]);
  expect(child.state).not.toBe("leased");
});

test("a child that was redriven after its parent's end is still spared", async () => {
  const death = [RECEIVE_CHILD, { do: "reject", job: "c" }];
  // A redrive of all letters would skip it.
  const redrive = { do: "retry", job: "c" };
  const child = await childAfter([...START, ...CALL, ...death, CANCEL, UPKEEP, redrive, ...BACKUP, RESTORE, UPKEEP]);
  expect(child.state).toBe("ready");
});
