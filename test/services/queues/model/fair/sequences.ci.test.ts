/** Each rule of priorities and turns, crossed with the other features of a queue. `run.ts --with fair` tries random sequences. */
import { describe, expect, test } from "bun:test";
import { formatFailure, runSteps } from "../search.ts";
import { LONG_MS, SHORT_MS } from "../set-ups.ts";

const FAIR = { source: "own", fair: "on" };
const PLAIN = { source: "own", fair: "off" };
const CLUSTER = { ...FAIR, failsOver: true };
const CRASH = { do: "crash" };
const READ = { do: "describe" };

const send = (name, options = {}) => ({ do: "send", name, ...options });
const flood = (key, count, options = {}) => ({ do: "flood", name: key, key, count, ...options });
const receive = (max, options = {}) => ({ do: "receive", max, ...options });
const work = (count, options = {}) => ({ do: "work", count, ...options });
const set = (settings, options = {}) => ({ do: "set", settings, ...options });
const on = (job, ...actions) => actions.map((action) => ({ do: action, job }));

const URGENT = { priority: 5 };
/** In the order of sending, no job is where it belongs. */
const MIXED = [send("low", { priority: -100 }), flood("a", 3), flood("b", 2), send("plain"), send("urgent", { priority: 100, key: "a" })];
const DEAD_URGENT = [send("urgent", URGENT), receive(1), ...on("urgent", "reject"), flood("a", 2)];

/** Every sequence ends with the delivery of all jobs that are left, whose order is checked too. */
async function check(_name, [setUp, steps]) {
  const failure = await runSteps(setUp, steps);
  expect(failure && formatFailure(failure)).toBeNull();
}

describe("in a fair queue", () => {
  test.each(
    Object.entries({
      "the highest priority goes first, and then equal keys take turns": [FAIR, [...MIXED, flood("c", 3), work(9)]],
      "the key with the fewest running jobs goes first, also after a restart": [
        FAIR,
        [
          flood("a", 5),
          receive(2),
          flood("b", 4),
          READ,
          CRASH,
          receive(1),
          receive(2),
          ...on("a-1", "ack"),
          ...on("a-2", "ack"),
          receive(2),
        ],
      ],
      "a receive sees a job that was sent after the queue had read enough": [
        FAIR,
        [flood("a", 4), receive(1), send("u", URGENT), receive(1)],
      ],
      "the retries and the first attempts of a key alternate": [
        FAIR,
        [flood("a", 6), work(1, { max: 3, end: "retry" }), send("u", { ...URGENT, key: "a" }), work(6)],
      ],
      "the shared route keeps the order within each queue": [
        { ...FAIR, twin: "own letters" },
        [...MIXED, work(3, { via: "shared" }), { do: "receiveFromAll", max: 4, running: [0, 1] }, { do: "receiveFromAll", max: 5 }],
      ],
      "a suspect runs alone, and the other jobs keep their order": [
        FAIR,
        [send("s", { priority: -1 }), receive(1), { do: "wait" }, ...MIXED],
      ],
      "a suspect that is released leaves the rate to one further delivery": [
        FAIR,
        [send("s"), receive(1), { do: "wait" }, set({ rateMax: 1, ratePeriodMs: SHORT_MS }), receive(1), ...on("s", "release"), receive(1)],
      ],
      "only the head of an ordered key competes": [
        { ...FAIR, ordered: true },
        [send("a1", { key: "a", priority: -1 }), send("a2", { key: "a", priority: 9 }), flood("b", 2), flood("c", 2), READ, CRASH, work(6)],
      ],
      "an urgent job takes the slot of a job of its key that is only ready": [
        FAIR,
        [set({ keyConcurrencyMax: 2 }), flood("a", 4), flood("b", 2), READ, send("u", { ...URGENT, key: "a" }), work(4)],
      ],
      "a key's free slot goes to its most urgent job, also after a restart": [
        FAIR,
        [set({ keyConcurrencyMax: 1 }), flood("a", 3), receive(1), send("u", { ...URGENT, key: "a" }), READ, CRASH, ...on("a-1", "ack")],
      ],
      "a retry gives the slot of its key to a more urgent job": [
        FAIR,
        [
          set({ keyConcurrencyMax: 1 }),
          send("a", { key: "a" }),
          receive(1),
          send("u", { ...URGENT, key: "a" }),
          READ,
          { do: "retry", job: "a", forMs: 0 },
        ],
      ],
      "the first receive after a restart sees a job that was sent before it": [
        FAIR,
        [flood("a", 3), receive(1), CRASH, send("u", URGENT), receive(1)],
      ],
      "the limits give what they allow to the jobs that are next": [
        FAIR,
        [
          ...MIXED,
          set({ concurrencyMax: 2, rateMax: 3, ratePeriodMs: SHORT_MS }),
          work(2, { max: 5 }),
          send("u", URGENT),
          set({ paused: true }),
          { do: "wait" },
          receive(5),
          set({ paused: false }),
          receive(5),
        ],
      ],
      "an invalid priority makes one dead letter, which runs with priority 0 in a dead-letter queue and after a move": [
        { ...FAIR, letters: "policy" },
        [send("invalid", { priority: "101" }), { do: "check", queue: "letters" }, ...MIXED, { do: "redrive" }],
      ],
      "a duplicate does not raise the priority of its original": [
        FAIR,
        [send("first", { unique: "u", priority: -1 }), send("second", { unique: "u", ...URGENT }), flood("a", 2)],
      ],
      "a parent and its child wake with their own priorities": [
        { ...FAIR, calls: true },
        [
          send("p", URGENT),
          receive(1),
          send("c", { parent: "p", output: true, priority: 9 }),
          { do: "call", job: "p", name: "work", children: ["c"] },
          { do: "snooze", job: "p", forMs: LONG_MS },
          flood("a", 2),
          receive(1),
          ...on("c", "result", "ack"),
          CRASH,
        ],
      ],
      "a job that is passed over does not keep the finished jobs behind it": [
        { ...FAIR, thins: true },
        [send("low", { key: "a" }), { do: "overtake", name: "u" }, { do: "thin" }, { do: "expectThinned", job: "u-bulky" }, CRASH],
      ],
    }),
  )("%s", check);
});

describe("a priority survives", () => {
  const sleeper = (action) => [send("urgent", URGENT), receive(1), { do: action, job: "urgent", forMs: SHORT_MS }, flood("a", 2)];
  test.each(
    Object.entries({
      "a crash and a stop": [FAIR, [...MIXED, READ, { do: "idle" }, CRASH, work(2), { do: "stop" }]],
      "a delay": [FAIR, [flood("a", 2), send("urgent", { ...URGENT, delayMs: SHORT_MS }), READ, CRASH, { do: "wait" }]],
      "a delay that is cut short": [FAIR, [flood("a", 2), send("urgent", { ...URGENT, delayMs: SHORT_MS }), ...on("urgent", "runNow")]],
      "a backoff": [FAIR, [...sleeper("retry"), send("low", { priority: -1 }), CRASH, { do: "wait" }, send("next", { priority: 4 })]],
      "a snooze": [FAIR, [...sleeper("snooze"), CRASH, { do: "wait" }]],
      "a redrive": [FAIR, [...DEAD_URGENT, receive(1), { do: "redrive" }, receive(1)]],
      "the redrive of one job": [FAIR, [...DEAD_URGENT, ...on("urgent", "runNow"), CRASH]],
      "a dead-letter queue": [
        { ...FAIR, letters: "policy" },
        [send("low"), receive(1), ...on("low", "reject"), ...DEAD_URGENT, work(1, { queue: "letters", end: "release" }), { do: "redrive" }],
      ],
      "a failover and a transfer": [
        CLUSTER,
        [...MIXED, flood("c", 3), receive(2), { do: "failOver" }, work(2), { do: "transfer" }, work(2)],
      ],
    }),
  )("%s", check);
});

describe("a change of the setting fair", () => {
  const invalid = (name, options = {}) => send(name, { priority: "high", ...options });
  test.each(
    Object.entries({
      "applies to the jobs that wait, run or sleep": [
        PLAIN,
        [...MIXED, work(1, { end: "retry" }), receive(3), send("u", { ...URGENT, delayMs: SHORT_MS }), set({ fair: true }), CRASH, work(3)],
      ],
      "brings back the order of sending": [FAIR, [...MIXED, work(2), set({ fair: false }), send("u", URGENT), work(2), CRASH]],
      "applies to the jobs that were sent between two changes": [
        FAIR,
        [flood("a", 3), READ, set({ fair: false }), flood("b", 2, URGENT), READ, CRASH, set({ fair: true }, { crashAt: 1 }), work(3)],
      ],
      "keeps the limit on keys": [
        PLAIN,
        [set({ keyConcurrencyMax: 1 }), ...MIXED, receive(1), set({ fair: true }), work(2), set({ fair: false }), receive(5)],
      ],
      "applies to the heads of ordered keys": [
        { ...PLAIN, ordered: true },
        [flood("a", 3), flood("b", 3), flood("c", 2, URGENT), READ, set({ fair: true }), CRASH, work(6)],
      ],
      "makes dead letters only of the invalid priorities that are read afterwards": [
        PLAIN,
        [
          invalid("ready"),
          invalid("delayed", { delayMs: SHORT_MS }),
          set({ fair: true }),
          invalid("dead"),
          { do: "wait" },
          { do: "redrive" },
        ],
      ],
    }),
  )("%s", check);
});

test("jobs that are due together take their key's slot in the order of their sends", () =>
  check("", [FAIR, [set({ keyConcurrencyMax: 3 }), flood("a", 8, { delayMs: 500 }), READ, { do: "idle" }, receive(3)]]));
