/** What can happen to the nodes between two requests. */
import { fail } from "../difference.ts";
import { UPKEEP_MS } from "../set-ups.ts";
import { endDelivery, LAWS } from "./rules.ts";
import { WAIT_MS } from "./worker-steps.ts";

/**
 * Finds out which of the steps during the backup the restore has undone. A job whose success is undone runs again, and may have lost its
 * steps. But a message that stays taken must still be in the steps of its taker, unless the handler has got to its end with it.
 */
async function adoptRestoredState(session, before) {
  const { model, node, api } = session;
  for (const job of model.jobs.filter((each) => before.get(each) !== "done" && each.state !== "dead")) {
    const { status, body } = await node.request("GET", `/_sys/queues/jobs/messages/${job.ref}`);
    const taker = job.takenBy ?? job.mayBeTakenBy;
    if (job.outcomes?.includes("succeeded")) for (const message of model.messagesOf(job)) message.wasHandled = true;
    endDelivery(job);
    if (status === 404 || (body.state === "done" && body.outcome === undefined)) {
      if (before.has(job)) fail(LAWS.once, `${job.name} was sent before the backup, and is gone`);
      model.forget(job, taker);
    } else if (body.state !== "done") {
      Object.assign(job, {
        state: "waiting",
        outcomes: undefined,
        takenBy: undefined,
        mayBeTakenBy: taker,
        sleepsUntilMs: body.snoozed ? session.nowMs + WAIT_MS : undefined,
      });
      if (taker !== undefined) session.count("take undone by a restore");
    } else if (body.outcome === "taken" && taker !== undefined) {
      model.noteTaken(job, taker);
    } else if (job.state !== "done") {
      fail(LAWS.once, `${job.name} was ${job.state}, and is ${body.outcome} after the restore`);
    }
  }
  // The workers have stopped, and the backup may have any of their leases.
  await api.call("POST", "/settle", { release: model.jobs.flatMap(({ receipts }) => receipts) });
}

export const FAULT_STEPS = {
  pass: (session, _job, { forMs }) => session.pass(forMs),
  unload: (session) => session.node.unload(),
  restart: (session, _job, step) => session.withCrash({ ...step, crashesIn: Number.POSITIVE_INFINITY }, () => null),

  /** Moves the queue to the next node. It leaves the streams of its steps behind. */
  async transfer({ node, setUp }) {
    if (setUp.failsOver) await node.transfer("queue jobs", (node.ownerIdOf("queue jobs") % 3) + 1);
  },

  /** The steps `during` run in a backup that has already copied the WAL of the node `rollsBack`. That backup is then restored. None of them may change the order of a line. */
  async restore(session, _job, { rollsBack = 1, during = [] }) {
    const { model, node } = session;
    if (!session.setUp.failsOver || session.isFlooded) return;
    const before = new Map(model.jobs.map((job) => [job, job.state]));
    await node.beginBackup();
    await node.copyWal(rollsBack);
    for (const step of during) await session.run(step);
    await node.restore({ isAnnounced: true });
    await session.api.call("POST", "/settle", {});
    await session.pass(UPKEEP_MS);
    await adoptRestoredState(session, before);
    session.hasLostHistory = true;
  },
};
