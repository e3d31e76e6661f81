/** The ways in which a message is sent. None of them makes the queue read its source. */
import { formatRef, refPrefixOf } from "../../../../../src/wire/jobs.ts";
import { QueueApi, succeeded } from "../api.ts";
import { expectEqual, fail } from "../difference.ts";
import { MARGIN_MS } from "./rules.ts";

const BODIES = {
  json: (name) => JSON.stringify({ text: name }),
  invalid: (name) => JSON.stringify({ text: name, isInvalid: true }),
  child: (name) => JSON.stringify({ text: name }),
  text: (name) => `the text of ${name}`,
  null: () => "null",
  large: (name) => JSON.stringify(name.padEnd(2 ** 20, ".")),
};
const RELAY_PAUSE_MS = 250;
/** After a crash, the next relay waits for the lease of the previous one. */
const RELAY_MS_MAX = 60_000;
const FLOOD_BATCH_SIZE = 1000;

/** Returns null if the model could not say whether the job is a duplicate. An id always goes with one key. */
function plan({ model, setUp }, { name, key = "a", kind = "json", id }) {
  const job = { name, key, kind, body: BODIES[kind](name), id: id === undefined || kind === "child" ? undefined : `${key} ${id}` };
  if (model.jobs.some((each) => each.name === name)) return null;
  if (kind === "invalid" && setUp.takesAny) return null;
  // A full node would not create the parent's queue.
  if (kind === "child" && setUp.memory === "full") return null;
  return job.id !== undefined && model.standingOfId(job.id) === "unclear" ? null : job;
}

/** All children have one parent, which never ends. */
async function parentHeader(session) {
  if (session.parentRef === undefined) {
    const api = new QueueApi(session.node, "parents");
    await api.call("PUT", "", {});
    session.parentRef = (await api.call("POST", "/messages", { body: "parent" })).ref;
  }
  return { name: "pico-parent", value: session.parentRef };
}

/** Returns the path and the next offset of each partition of the source. */
async function readTails({ node, setUp }) {
  const tails = [];
  for (const path of setUp.hasTopic ? ["/jobs?partition=0", "/jobs?partition=1"] : ["/jobs?"]) {
    tails.push({ path, next: (await node.request("HEAD", path)).headers.get("pico-next-seq") });
  }
  return tails;
}

async function untilRelayed(session) {
  for (const startMs = session.nowMs; session.outboxTables.rows.size > 0; await session.pass(RELAY_PAUSE_MS)) {
    if (session.nowMs - startMs > RELAY_MS_MAX) fail("the outbox is relayed", `${session.outboxTables.rows.size} rows are left`);
  }
}

/** Returns the `ref` and the `body` of each record after these tails. */
async function readAfter({ node }, tails) {
  const found = [];
  for (const [segmentId, { path, next }] of tails.entries()) {
    for (const { seq, timestamp, body } of succeeded("read", await node.request("GET", `${path}&seq=${next}`))) {
      found.push({ ref: formatRef(refPrefixOf("jobs"), { segmentId, offset: seq, timestampMs: timestamp }), body });
    }
  }
  return found;
}

export const SENDER_STEPS = {
  /** `kind` is a member of `BODIES`. */
  async send(session, _job, step) {
    const job = plan(session, step);
    if (job === null) return;
    const { delayMs } = step;
    const headers = job.kind === "child" ? [await parentHeader(session)] : [];
    const startMs = session.nowMs;
    const { ref } = await session.api.call("POST", "/messages", {
      body: job.body,
      key: job.key,
      id: job.id,
      headers,
      delayMs,
      output: true,
    });
    const toMs = delayMs === undefined ? session.nowMs : session.nowMs + delayMs + MARGIN_MS;
    session.model.add({ ...job, ref, due: { fromMs: startMs + (delayMs ?? 0), toMs } });
  },

  /** Commits a row, and waits for the relay. The queue must not trim the record before the model has read it, so this needs `trim: false`. */
  async sendThroughOutbox(session, _job, step) {
    const job = plan(session, { ...step, kind: "json" });
    if (job === null || !session.setUp.hasOutbox) return;
    const { outboxTables } = session;
    const tails = await readTails(session);
    const fromMs = session.nowMs;
    const headers = JSON.stringify({ "pico-output": "true", "pico-message-id": job.id });
    const row = { ...outboxTables.newRow("/jobs", job.key, job.body), headers, createdAtMs: fromMs };
    outboxTables.rows.set(row.id, row);
    if (step.crashesIn !== undefined) await session.withCrash(step, () => session.pass(2 * RELAY_PAUSE_MS));
    await untilRelayed(session);
    const records = await readAfter(session, tails);
    const bodies = records.map(({ body }) => body);
    expectEqual("a row of the outbox is appended once", job.name, bodies, [job.body]);
    session.model.add({ ...job, ref: records[0].ref, due: { fromMs, toMs: session.nowMs } });
  },

  /** Appends jobs of other keys, which the model does not follow. So no step receives until a purge has removed them. */
  async flood(session, _job, { count = 0 }) {
    const headers = { "content-type": "application/vnd.picomq.batch+json" };
    for (let sent = 0; sent < count; sent += FLOOD_BATCH_SIZE) {
      const records = Array.from({ length: FLOOD_BATCH_SIZE }, (_, index) => ({ key: `other ${sent + index}`, body: "1" }));
      succeeded("append", await session.nodes.at(-1).request("POST", "/jobs", { records }, headers));
    }
    session.isFlooded = true;
    // The endings of a purge have no references beyond some number.
    session.hasLostHistory = true;
  },
};
