/** Chooses a sequence for three nodes: some families, then endings, with faults in between. */
import { PARTS } from "./session.ts";

const ROUNDS = 2;
const ENDINGS_PER_ROUND = 4;
/** Just past a batch of finished jobs, and just past an upkeep. */
const PAUSES_MS = [250, 250, 1000, 11_000];

export function randomClusterSequence(random) {
  const setUp = { cluster: true, finished: random.pick(["stream", "topic", null]), sourcesApart: random.below(3) === 0 };
  const steps = [];
  for (let round = 1; round <= ROUNDS; round++) {
    const family = planFamily(random, `p${round}`);
    const sends = [...steps, ...family].filter((step) => step.do === "send");
    const endings = Array.from({ length: ENDINGS_PER_ROUND }, () => planEnding(random, random.pick(sends))).flat();
    const faults = planFaults(random);
    steps.push(
      ...(random.below(3) === 0
        ? interleave(random, [...family, ...endings], faults)
        : [...family, ...interleave(random, endings, faults)]),
    );
  }
  return { setUp, steps };
}

function planFamily(random, parent) {
  const grandchildren = random.below(3) === 0 ? planCall(random, `${parent}a`, "children", "parents") : [];
  return [{ do: "send", queue: "parents", name: parent }, ...planCall(random, parent, "parents", "children"), ...grandchildren];
}

function planCall(random, job, ownQueue, queue) {
  const send = (suffix, options) => ({ do: "send", queue, name: `${job}${suffix}`, job, ...options });
  const stranger = send("-stranger", { job: undefined, id: job });
  const second = random.pick([[], [send("b")], [stranger, send("b", { id: job })], [send("-forged")]]);
  return [
    { do: "receive", queue: ownQueue },
    send("a"),
    ...second,
    { do: "call", job, name: "call", children: [`${job}a`, `${job}b`] },
    { do: "sleep", job },
  ];
}

function planEnding(random, { queue, name: job }) {
  const receive = { do: "receive", queue };
  const loses = random.below(4) === 0 ? random.pick(["messages", "responses"]) : undefined;
  const ending = random.pick([
    [receive, { do: "succeed", job, loses }],
    [receive, { do: "succeed", job, loses }],
    [receive, { do: "reject", job, loses }],
    [receive, { do: "reject", job }, { do: "redrive", queue }, receive, { do: "sleep", job }],
    [{ do: "cancel", job, loses }],
    [{ do: "cancel", job, loses }],
    [{ do: "purge", queue, loses }],
  ]);
  return random.below(2) === 0 ? ending : [...ending, { do: "pass", forMs: random.pick(PAUSES_MS) }];
}

function planFaults(random) {
  const onPart = (kind) => ({ do: kind, name: random.pick(Object.keys(PARTS)) });
  if (random.below(3) > 0) return [{ do: "beginBackup" }, onPart("copyWal"), onPart("copyWal"), { do: "restore" }];
  return [onPart("failOver"), random.pick([onPart("restart"), onPart("transfer"), { do: "crashAll" }])];
}

/** Keeps the order within each list. */
function interleave(random, first, second) {
  const left = [...first];
  const right = [...second];
  return Array.from({ length: left.length + right.length }, () =>
    (random.below(left.length + right.length) < left.length ? left : right).shift(),
  );
}
