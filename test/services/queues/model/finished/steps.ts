/** The steps that concern the streams of finished jobs, and the check that no record is missing there. */
import { fail } from "../difference.ts";
import { describeEnding, FINISHED_STREAMS } from "./rules.ts";

/** A queue appends a batch every 200 ms. */
const BATCH_MS = 250;
/** Time for a node to load a queue that must run, and for that queue to repeat an append that has failed. */
const UPKEEPS_UNTIL_APPENDED = 3;

export const FINISHED_STEPS = {
  /** Without a `stream`, this turns the setting off. */
  async setFinished(session, { api, queue }, { stream = null }) {
    const { node, world } = session;
    if (stream !== null) world.watch(stream);
    // The setting applies at the moment when the queue notices an ending.
    await session.readWhatDependsOnReading();
    await api.call("GET", "");
    await world.observe();
    await session.send(() => api.call("PATCH", "", { finishedJobs: stream }));
    const before = queue.settings.finishedJobs;
    if (stream !== null && before === node.failingAppends?.stream) world.finished.noteUnconfirmed(queue, world.streams.get(before));
    queue.configure({ finishedJobs: stream });
    world.finished.noteSetting(queue, stream);
  },

  /** Leaves time for one batch, during which the node may crash. */
  async appendFinished(session) {
    await session.send(
      () => session.node.pass(BATCH_MS),
      async () => {},
    );
  },

  /** From now on, each append to the first stream fails. With `isStored`, only its response is lost. */
  blockFinished({ node }, _subjects, { isStored = false }) {
    node.failingAppends = { stream: FINISHED_STREAMS[0], isStored };
  },

  /** Leaves the queues time to notice. */
  async unblockFinished(session) {
    if (session.node.failingAppends === null) return;
    session.node.failingAppends = null;
    await session.run({ do: "idle" });
  },

  /** First only time passes, because a queue must append its records even if nobody uses it. */
  async checkFinished(session) {
    const { node, world } = session;
    const isBlocked = ({ streams }) => streams.at(-1) === node.failingAppends?.stream;
    await awaitRecords(session, "an ending gets its record without a request", (ending) => !isBlocked(ending) && !ending.needsRequest);
    await session.readWhatDependsOnReading();
    for (const name of world.queues.keys()) await session.api(name).call("GET", "");
    await awaitRecords(session, "an ending has a record", (ending) => !isBlocked(ending));
    if (world.finished.owed.length > 0) await session.run({ do: "idle" });
    for (const name of new Set(world.finished.owed.map(({ queue }) => queue.name))) {
      const { stalled } = await session.api(name).call("GET", "");
      if (!stalled?.includes(node.failingAppends.stream)) fail("a queue says why it cannot append", `"${name}" shows ${stalled}`);
    }
  },
};

async function awaitRecords(session, law, isAwaited) {
  await session.run({ do: "appendFinished" });
  for (let round = 0; ; round++) {
    const owed = session.world.finished.owed.filter(isAwaited);
    if (owed.length === 0) return;
    if (round === UPKEEPS_UNTIL_APPENDED) fail(law, owed.map(describeEnding).join("; "));
    await session.run({ do: "idle" });
    await session.run({ do: "appendFinished" });
  }
}
