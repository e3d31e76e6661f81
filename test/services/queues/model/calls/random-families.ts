/** Plans the steps with which a job calls children, and some that then end a member of that family. */
import { LONG_MS, VERY_LONG_MS } from "../set-ups.ts";

/** `parent` has the `queue` and the `job` of a step. `nextName` returns a name that is not in use. */
export function planFamily(random, parent, nextName) {
  const to = random.pick(["children", "children", "jobs"]);
  const sends = Array.from({ length: 1 + random.below(2) }, () => planChild(random, parent, to, nextName));
  const children = sends.map((steps) => steps.at(-1).name);
  const call = { do: "call", ...parent, name: `call ${nextName()}`, to, children };
  const child = { queue: to, job: random.pick(children) };
  const receive = { do: "receive", queue: to };
  const resume = [
    { do: "receive", queue: parent.queue },
    { do: "exchange", ...parent },
  ];
  const sleep = { do: "snooze", ...parent, forMs: VERY_LONG_MS };
  const on = (subject, ...kinds) => kinds.map((kind) => ({ do: kind, ...subject }));
  const duringSends = random.below(6) === 0 ? on(random.pick([parent, child]), random.pick(["cancel", "release", "reject"])) : [];
  const partial = random.below(6) === 0 ? [{ ...call, name: `${call.name} (partial 1)`, children: children.slice(0, 1) }] : [];
  const sequel = random.pick([
    () => [sleep],
    () => [sleep, receive, ...on(child, "result", "ack"), ...resume],
    () => [sleep, receive, ...on(child, "report", "release"), receive, ...on(child, "finish"), ...resume],
    () => [sleep, receive, ...on(child, random.pick(["ack", "reject", "cancel", "trim", "purge", "recreate"]))],
    () => [sleep, ...on(parent, random.pick(["ack", "cancel", "trim", "purge", "recreate"]))],
    () => [sleep, { do: "signal", ...parent, name: call.name, value: 1 }, ...on(parent, "runNow"), ...resume, sleep],
    () => [receive, ...on(child, "result"), sleep],
    () => [receive, ...on(parent, "reject"), ...on(child, "result"), ...on(parent, "redrive"), ...resume, sleep],
    () => [...on(parent, "reject"), receive, ...on(parent, random.pick(["redrive", "runNow", "cancel"])), receive],
    () => on(parent, "reject", random.pick(["cancel", "purgeDead", "trim"])),
    () => [receive, ...on(child, "reject", "redrive"), { ...call, name: `${call.name} (redriven 1)`, children: [child.job] }, sleep],
    () => [sleep, receive, ...planFamily(random, child, nextName), ...on(parent, "cancel")],
  ]);
  return [...sends.flat(), ...partial, ...duringSends, call, ...sequel()];
}

/** Returns sends, of which the call names only the last. */
function planChild(random, parent, queue, nextName) {
  const send = (options) => ({ do: "send", queue, name: nextName(), output: true, ...options });
  const own = { parent: parent.job };
  // In a topic, jobs that share an id need the same key.
  const shared = { id: `id ${nextName()}`, key: "c" };
  const kinds = {
    plain: () => [send(own)],
    keyed: () => [send({ ...own, key: "c" })],
    delayed: () => [send({ ...own, delayMs: LONG_MS })],
    invalid: () => [send({ ...own, header: ["pico-attempts-max", "many"] })],
    "sent twice": () => [send({ ...own, ...shared }), send({ ...own, ...shared })],
    "a duplicate of a stranger": () => [send({ ...shared, output: random.below(3) > 0 }), send({ ...own, ...shared })],
    "shared between parents": () => [send({ ...own, id: "x", key: "a" })],
    "a stranger": () => [send({})],
    "beside a job with a forged header": () => [send(own), send(own)],
  };
  return random.pick(Object.values(kinds))();
}
