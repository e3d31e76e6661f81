/** The rules that the members of every client follow. */
import { type Fault, type FaultRule, PASS, type ProxiedRequest } from "../../client/case-stage.ts";
import { equal, isTrue } from "../pico/expect.ts";
import { serverError } from "../worker-rules/injector.ts";
import { checkInKeyOrder, range, type Stage } from "./stage.ts";

export interface Rule {
  readonly name: string;
  play(stage: Stage): Promise<void>;
}

const ELASTIC = { segments: { min: 1, max: 8 } };
const SHORT_SESSION_MS = 1000;

const REQUESTS = {
  join: ({ target }) => target.endsWith("/members"),
  heartbeat: ({ target }) => target.endsWith("/heartbeat"),
  commit: ({ method }) => method === "PUT",
  read: ({ method }) => method === "GET",
} satisfies Record<string, (request: ProxiedRequest) => boolean>;

const PASSING_FAULTS: Readonly<Record<string, Fault>> = {
  "a lost response": { kind: "lose-answer" },
  "an outage of the database": serverError(504, "durability"),
  "a coordinator that moves": serverError(503, "coordinator_unavailable"),
  "a gateway's error": { kind: "answer", status: 502 },
};

function firstOf(matches: (request: ProxiedRequest) => boolean, fault: Fault): FaultRule & { hasInjected: boolean } {
  const rule = (request: ProxiedRequest): Fault => {
    if (rule.hasInjected || !matches(request)) return PASS;
    rule.hasInjected = true;
    return fault;
  };
  rule.hasInjected = false;
  return rule;
}

async function checkLeftAt(stage: Stage, committedCount: number): Promise<void> {
  equal([await stage.committedCount(), await stage.memberIds()], [committedCount, []], "the commits and the members");
}

const EXIT_RULES = (["break", "throw"] as const).flatMap((exit) =>
  [false, true].map(
    (inBatches): Rule => ({
      name: `a ${exit} commits the earlier ${inBatches ? "batches" : "records"}, but not the current one, and leaves`,
      async play(stage) {
        await stage.append(6);
        const member = stage.join({ inBatches, recordsMax: 3 });
        const { values } = await member.next();
        await member.next();
        equal((await member.exit(exit)).error, exit === "throw" ? "thrown" : null, "the error");
        await checkLeftAt(stage, values.length);
        equal(await stage.drain(), range(0, 6).slice(values.length), "the rest");
      },
    }),
  ),
);

const FAULT_RULES = Object.entries(PASSING_FAULTS).map(
  ([cause, fault]): Rule => ({
    name: `a join, a read, a commit and a heartbeat are repeated after ${cause}`,
    async play(stage) {
      await stage.append(3);
      const rules = Object.values(REQUESTS).map((matches) => firstOf(matches, fault));
      const url = await stage.proxy(async (request, index) => {
        const faults = await Promise.all(rules.map((rule) => rule(request, index)));
        return faults.find((each) => each !== PASS) ?? PASS;
      });
      equal(await stage.drain({ url }), range(0, 3), "the values");
      isTrue(
        rules.every(({ hasInjected }) => hasInjected),
        "each kind of request has failed",
      );
      await checkLeftAt(stage, 3);
    },
  }),
);

const OWN_COMMIT_RULES = [false, true].map(
  (inBatches): Rule => ({
    name: `without automatic commits, only a commit in the loop counts, and it covers the earlier ${inBatches ? "batches" : "records"}`,
    async play(stage) {
      await stage.append(12);
      const member = stage.join({ inBatches, commitsByItself: true, recordsMax: 2 });
      const values: number[] = [];
      for (let count = 0; count < 3; count++) values.push(...(await member.next()).values);
      equal([await member.commit(), await stage.committedCount()], ["ok", values.length], "after the commit");
      for (let count = 0; count < 3; count++) await member.next();
      await member.exit("throw");
      await checkLeftAt(stage, values.length);
      equal(await stage.drain({ inBatches, commitsByItself: true }), range(0, 12).slice(values.length), "the rest");
      await checkLeftAt(stage, values.length);
    },
  }),
);

/** A check gives up the unit, so the rule must also hold without one. */
const CUT_OFF_RULES = [false, true].map(
  (checks): Rule => ({
    name: `a member that is cut off ${checks ? "knows it, " : ""}delivers nothing more from its units, and joins again`,
    async play(stage) {
      await stage.append(4);
      const link = { isCut: false };
      const url = await stage.proxy(({ target }) => (link.isCut && target.startsWith("/_groups/") ? { kind: "drop" } : PASS));
      const member = stage.join({ url, sessionTimeoutMs: SHORT_SESSION_MS });
      await member.next();
      link.isCut = true;
      await stage.until(async () => (await stage.memberIds()).length === 0);
      if (checks) isTrue(await member.hasLostUnit(), "the member knows that it may have lost its unit");
      const next = member.next();
      equal(await stage.drain(), range(0, 4), "the values of the next holder");
      await stage.append(1);
      link.isCut = false;
      equal((await next).values, [4], "the next value");
      await member.exit("break");
    },
  }),
);

export const RULES: readonly Rule[] = [
  // This comes first, because it may wait for a third of the session timeout.
  {
    name: "heartbeats go on while the loop's body is busy, also if the commits fail",
    async play(stage) {
      await stage.append(3);
      const link = { failsCommits: true, hasFailedCommit: false, hasLaterHeartbeat: false };
      const url = await stage.proxy((request) => {
        if (link.hasFailedCommit && REQUESTS.heartbeat(request)) link.hasLaterHeartbeat = true;
        if (!link.failsCommits || !REQUESTS.commit(request)) return PASS;
        link.hasFailedCommit = true;
        return serverError(504, "durability");
      });
      const member = stage.join({ url });
      await member.next();
      await member.next();
      await stage.until(() => link.hasLaterHeartbeat);
      link.failsCommits = false;
      equal((await member.exit("break")).error, null, "the error of the loop");
      await checkLeftAt(stage, 1);
    },
  },
  ...EXIT_RULES,
  ...OWN_COMMIT_RULES,
  ...FAULT_RULES,
  ...CUT_OFF_RULES,
  {
    name: "a stop finishes and commits the current record, and gets no other",
    async play(stage) {
      await stage.append(5);
      const member = stage.join();
      await member.next();
      member.stop();
      const { error, values } = await member.run();
      equal([error, values], [null, []], "the error and the later values");
      await checkLeftAt(stage, 1);
    },
  },
  {
    name: "finished records are committed in the background, and a commit in the loop covers no later one",
    async play(stage) {
      await stage.append(5);
      const member = stage.join();
      await member.next();
      await member.next();
      await stage.until(async () => (await stage.committedCount()) > 0);
      equal(await stage.committedCount(), 1, "in the background");
      equal([await member.commit(), await stage.committedCount()], ["ok", 2], "after the commit");
      await member.exit("break");
      await checkLeftAt(stage, 2);
    },
  },
  {
    name: "a batch can be committed up to a record",
    async play(stage) {
      await stage.append(5);
      const member = stage.join({ inBatches: true });
      equal((await member.next()).values, range(0, 5), "the batch");
      equal(await member.commit(2), "ok", "the commit");
      await member.exit("throw");
      await checkLeftAt(stage, 3);
    },
  },
  {
    name: "a loop that ends when it is up to date also reads the segments that its commits unlock",
    async play(stage) {
      await stage.topic.create(ELASTIC);
      await stage.append(10);
      await stage.topic.split(0);
      await stage.append(10);
      await stage.topic.merge(1, 2);
      // This segment stays empty.
      await stage.topic.split(3);
      await stage.append(10);
      checkInKeyOrder(await stage.drain(), 0, 30);
    },
  },
  ...[1, 4].map(
    (partitions): Rule => ({
      name: `a loop that ends when it is up to date waits for the units of a dead member, which has ${partitions}`,
      async play(stage) {
        await stage.topic.create({ partitions });
        await stage.append(20);
        await stage.addDeadMember(3 * SHORT_SESSION_MS);
        checkInKeyOrder(await stage.drain(), 0, 20);
      },
    }),
  ),
  {
    name: "a loop that ends when it is up to date does not wait for a member that is alive",
    async play(stage) {
      await stage.append(2);
      const holder = stage.join({ isOtherClient: true, sessionTimeoutMs: 300_000 });
      await holder.next();
      equal(await stage.drain(), [], "the values");
      await holder.exit("break");
    },
  },
  {
    name: "members of both languages that come and go during splits and merges get each record once, and each key in order",
    async play(stage) {
      await stage.topic.create(ELASTIC);
      const values: number[] = [];
      const start = (isOtherClient: boolean) => {
        const member = stage.join({ isOtherClient, recordsMax: 4 });
        const ending = member.run(values);
        return async () => {
          member.stop();
          equal((await ending).error, null, "the error of the loop");
        };
      };
      const stopFirst = start(false);
      await stage.append(20);
      await stage.topic.split(0);
      const stopOther = start(true);
      await stage.append(20);
      await stage.until(async () => {
        const members = values.length >= 40 ? (await stage.group.describe()).members : [];
        return members.filter(({ assignment }) => assignment.length > 0).length === 2;
      });
      await stage.append(20);
      await stage.topic.split(1);
      const stopLast = start(false);
      await stage.append(20);
      await stopFirst();
      await stage.topic.merge(3, 4);
      await stage.append(20);
      await stage.until(() => values.length >= 100);
      await Promise.all([stopOther(), stopLast()]);
      checkInKeyOrder(values, 0, 100);
      equal(await stage.drain(), [], "the rest");
    },
  },
  {
    name: "a unit moves only after the loop has finished its record, and nothing is repeated",
    async play(stage) {
      await stage.topic.create({ partitions: 2 });
      await stage.append(20);
      // The server moves the higher partition, so the loop is held there.
      const first = stage.join({ recordsMax: 3 });
      const values: number[] = [];
      let held = await first.next();
      while (!held.unit.endsWith("=1")) {
        values.push(...held.values);
        held = await first.next();
      }
      const second = stage.join({ isOtherClient: true });
      const secondEnding = second.run(values);
      await stage.until(async () => (await stage.memberIds()).length === 2);
      // The first member learns of the change within a second. A slower machine makes this rule weaker, but does not fail it.
      await Bun.sleep(1500);
      values.push(...held.values);
      const firstEnding = first.run(values);
      await stage.until(() => values.length >= 20);
      first.stop();
      second.stop();
      await Promise.all([firstEnding, secondEnding]);
      checkInKeyOrder(values, 0, 20);
    },
  },
  {
    name: "a member that was removed knows it, cannot commit, reports it, and reads its record again",
    async play(stage) {
      await stage.append(2);
      const member = stage.join({ untilUpToDate: true });
      await member.next();
      await stage.removeMember();
      await stage.until(() => member.hasLostUnit());
      equal(await member.commit(), "conflict", "the commit");
      const { error, values, removals } = await member.run();
      equal([error, values, removals], [null, [0, 1], 1], "the error, the values and the removals");
    },
  },
  {
    name: "an error that does not pass ends the loop, and the member leaves",
    async play(stage) {
      await stage.append(1);
      for (const matches of [REQUESTS.read, REQUESTS.commit]) {
        const url = await stage.proxy((request) => (matches(request) ? serverError(403, "permission_denied") : PASS));
        equal((await stage.join({ url }).run()).error, "permission_denied", "the error");
        await checkLeftAt(stage, 0);
      }
    },
  },
  {
    name: "a start at the tail applies once, so later segments are read whole",
    async play(stage) {
      await stage.topic.create(ELASTIC);
      await stage.append(10);
      await stage.topic.split(0);
      await stage.append(10);
      equal(await stage.drain({ startsAtTail: true }), [], "at the tail");
      await stage.append(10);
      await stage.topic.merge(1, 2);
      await stage.append(10);
      checkInKeyOrder(await stage.drain({ startsAtTail: true }), 20, 20);
    },
  },
  {
    name: "a start at the tail does not skip a stream that is created while the consumer is stopped",
    async play(stage) {
      equal(await stage.drain({ startsAtTail: true }), [], "before the stream exists");
      await stage.append(3);
      equal(await stage.drain({ startsAtTail: true }), range(0, 3), "after it was created");
    },
  },
  {
    name: "trimmed records are reported as skipped, before and during the loop, but not to a new group",
    async play(stage) {
      await stage.append(10);
      await stage.stream.trim(1);
      const first = stage.join();
      await first.next();
      await first.next();
      equal((await first.exit("break")).skipped, 0, "skipped by the new group");
      await stage.stream.trim(4);
      const second = stage.join({ recordsMax: 1, untilUpToDate: true });
      equal((await second.next()).values, [4], "the first value");
      await stage.stream.trim(10);
      const { values, skipped } = await second.run();
      equal(values.length + skipped, 7, "read or skipped");
      await checkLeftAt(stage, 10);
    },
  },
  {
    name: "the loop follows a stream that is created later, created again, and grown into partitions",
    async play(stage) {
      const member = stage.join();
      await stage.append(1);
      const values = [...(await member.next()).values];
      await stage.stream.delete();
      await stage.stream.create();
      await stage.append(3);
      const ending = member.run(values);
      await stage.until(() => values.length >= 4);
      await stage.topic.updateSettings({ partitions: 2 });
      await stage.append(10);
      await stage.until(() => values.length >= 14);
      member.stop();
      equal((await ending).error, null, "the error of the loop");
      checkInKeyOrder(values, 0, 14);
    },
  },
  {
    name: "units take turns, so a backlog does not starve a unit that was idle",
    async play(stage) {
      await stage.topic.create({ partitions: 2 });
      await stage.topic.partition(0).append(range(0, 1000).map(String));
      const member = stage.join({ inBatches: true, recordsMax: 1 });
      for (let count = 0; count < 5; count++) await member.next();
      await stage.topic.partition(1).append("-1");
      // A busy member checks its idle units only now and then.
      await Bun.sleep(200);
      let waitedCount = 0;
      while ((await member.next()).values[0] !== -1) waitedCount += 1;
      isTrue(waitedCount < 900, "the idle unit is read before the backlog ends");
      await member.exit("break");
    },
  },
  {
    name: "without automatic commits, a unit that moves takes its uncommitted records along",
    async play(stage) {
      await stage.topic.create({ partitions: 2 });
      await stage.append(20);
      const firstValues: number[] = [];
      const first = stage.join({ commitsByItself: true });
      const firstEnding = first.run(firstValues);
      await stage.until(() => firstValues.length === 20);
      const second = stage.join({ isOtherClient: true });
      const { unit, values } = await second.next();
      const [oldest] = await Array.fromAsync(stage.topic.partition(Number(unit.at(-1))).records({ live: "off" }));
      equal(values, [Number(oldest?.text())], "the first value of the next holder");
      first.stop();
      await Promise.all([firstEnding, second.exit("break")]);
      await checkLeftAt(stage, 0);
    },
  },
  {
    name: "a read that hangs does not hold up the other units",
    async play(stage) {
      await stage.topic.create({ partitions: 2 });
      await stage.topic.partition(0).append("0");
      const release = Promise.withResolvers<void>();
      let heldCount = 0;
      const url = await stage.proxy(async (request) => {
        if (REQUESTS.read(request) && /[?&](segment|partition)=0/.test(request.target)) {
          heldCount += 1;
          await release.promise;
        }
        return PASS;
      });
      const member = stage.join({ url });
      await stage.until(() => heldCount > 0);
      // A member that took turns with the hanging read would get one of these for each timeout, and the rule would not end in time.
      for (const value of range(1, 30)) {
        await stage.topic.partition(1).append(String(value));
        equal((await member.next()).values, [value], "the value of the other unit");
      }
      release.resolve();
      equal((await member.next()).values, [0], "the value of the slow unit");
      await member.exit("break");
    },
  },
  {
    name: "new records arrive although a proxy rejects the request that waits for many units",
    async play(stage) {
      await stage.append(1);
      const member = stage.join({
        url: await stage.proxy(({ target }) => (target === "/_sys/wait" ? { kind: "answer", status: 403 } : PASS)),
      });
      await member.next();
      const next = member.next();
      await stage.until(async () => (await stage.committedCount()) === 1);
      await stage.append(1);
      equal((await next).values, [1], "the next value");
      await member.exit("break");
    },
  },
];
