/** Scenarios of `call` and `callEach`. The children go to their parent's queue, so the same worker runs them. */
import type { Action, Child, Scenario } from "./scenario.ts";

const WORK: readonly Action[] = [{ do: "step", name: "work" }];
const BILL = { do: "call", name: "bill", handler: WORK } as const;
const callLists = (...lists: Child[][]): Action => ({ do: "call each", name: "each", lists });
const callEach = (...counts: number[]): Action => callLists(...counts.map((count) => Array(count).fill({ value: WORK })));
/** A child with this data in its body, which its handler ignores. */
const childWith = (data: unknown, options: Omit<Child, "value"> = {}): Child => ({
  value: WORK.map((action) => ({ ...action, data })),
  ...options,
});
const refused = (error: string): Scenario["expected"] => ({ job: "dead", deliveries: 1, effects: 0, error });

const ORDINARY_JSON = { z: 'é😀\n"/', a: [-7, 0.25, 1798677353828, true, null, {}] };
const CHANGED_LISTS: Readonly<Record<string, Action>> = {
  "another only child": callLists([childWith("a")], [childWith("b")]),
  "an only child with another id": callLists([childWith("a", { id: "a" })], [childWith("b", { id: "b" })]),
  "other ids": callLists(...["ab", "cd"].map((ids) => [...ids].map((id) => childWith(null, { id })))),
  "a value that has changed in place": callLists([childWith("a"), childWith("b1")], [childWith("a"), childWith("b2")]),
  "one child in place of another": callLists([childWith("a"), childWith("b")], [childWith("a"), childWith("a")]),
};

const billOne = (data: string, options: { id?: string } = {}): Action => ({ ...BILL, handler: childWith(data).value, ...options });
const listNamed = (name: string, ...children: Child[]): Action => ({ do: "call each", name, lists: [children] });
const billEach = (data: string, options: { id?: string } = {}): Action => listNamed("bill", childWith(data, options));
const changing = (before: Action, after: Action): Action[] => [{ do: "change", before, after }, { do: "snooze once" }];
const OTHER_CHILDREN: Readonly<Record<string, Action[]>> = {
  "a plain call with another id": changing(billOne("a", { id: "a" }), billOne("b", { id: "b" })),
  "a list with another id than the plain call": changing(billOne("a", { id: "a" }), billEach("b", { id: "b" })),
  "a plain call with another value than the list": changing(billEach("a"), billOne("b")),
  "an added id with another value than the list": changing(billEach("a"), billOne("b", { id: "b" })),
};
const SAME_CHILDREN: Readonly<Record<string, Action[]>> = {
  "a plain call gets another value": changing(billOne("a"), billOne("b")),
  "a plain call gets an id": changing(billOne("a1"), billOne("a2", { id: "a" })),
  "a plain call loses its id": changing(billOne("a", { id: "a" }), billOne("a")),
  "a list gets ids": changing(billEach("a"), billEach("a", { id: "a" })),
  "a list becomes a plain call": changing(billEach("a"), billOne("a")),
};

const BILL_STEP: Action = { do: "step", name: "bill" };
const CALLS: Readonly<Record<string, Action>> = { "a plain call": BILL, "a list": billEach("a") };
const CHANGED_KINDS: readonly Scenario[] = [
  ...Object.entries(CALLS).flatMap(([form, call]): Scenario[] => [
    {
      name: `call: a step that becomes ${form} is a mistake, and sends no child`,
      handler: changing(BILL_STEP, call),
      expected: { job: "dead", deliveries: 2, effects: 1, error: "was a step in an earlier delivery" },
    },
    {
      name: `call: ${form} that becomes a step is a mistake, and the step does not run`,
      handler: changing(call, BILL_STEP),
      expected: { job: "dead", effects: 1, error: "was a call in an earlier delivery" },
    },
  ]),
  {
    name: "call: an empty list, which is stored as a step, is replayed",
    handler: [callEach(0), { do: "snooze once" }],
    expected: { job: "succeeded", deliveries: 2, notes: "[], []" },
  },
  {
    name: "call: a step may become an empty list, which repeats nothing",
    handler: changing(BILL_STEP, listNamed("bill")),
    expected: { job: "succeeded", effects: 1, notes: "[]" },
  },
  {
    name: "call: a plain call that was an empty list is a mistake",
    handler: changing(listNamed("bill"), BILL),
    expected: { job: "dead", effects: 0, error: "was a step in an earlier delivery" },
  },
];

export const CALL_SCENARIOS: readonly Scenario[] = [
  {
    name: "call: the default ids have the parent's reference, the digest, the name and the number among equal children",
    options: { concurrency: 1 },
    handler: [{ do: "call each", name: "größe", lists: [Array(2).fill({ value: [{ do: "note the id" }] })] }],
    expected: { job: "succeeded", notes: "PARENT acf8bed02f71 größe 0, PARENT acf8bed02f71 größe 1, [done done]", reported: "" },
  },
  {
    name: "call: a handler goes on after it has caught its child's death",
    handler: [{ do: "swallow", body: [{ ...BILL, handler: [{ do: "throw" }] }] }, ...WORK],
    expected: { job: "succeeded", effects: 1, reported: "failure, failure" },
  },
  {
    name: "call: a death that is not caught kills the parent at once, and sends no other child",
    handler: [{ ...BILL, handler: [...WORK, { do: "throw" }] }],
    expected: { job: "dead", effects: 1, error: "declined", reported: "failure, failure, failure" },
  },
  {
    name: "call: a cancelled child is among the ends",
    handler: [callLists([{ value: [{ do: "cancel the job" }] }])],
    expected: { job: "succeeded", notes: "[removed]" },
  },
  {
    name: "call: with the longest name",
    handler: [{ ...BILL, name: "語".repeat(240) }],
    expected: { job: "succeeded", notes: "done", reported: "" },
  },
  {
    name: "call: within a step, it is a mistake",
    handler: [{ do: "step", name: "outer", body: [BILL] }],
    expected: { job: "dead", deliveries: 1, effects: 1, error: "inside the step" },
  },
  {
    name: "call: a child is sent after the failure of a step was caught",
    handler: [{ do: "swallow", body: [{ do: "step", name: "ship", body: [{ do: "throw" }] }] }, BILL],
    expected: { job: "succeeded", notes: "done" },
  },
  { name: "call: an empty list does not sleep", handler: [callEach(0)], expected: { job: "succeeded", deliveries: 1, notes: "[]" } },
  ...[callEach(2, 1), callEach(1, 0), callEach(0, 1)].map(
    (call, index): Scenario => ({
      name: `call: a list of another length is a mistake, case ${index + 1}`,
      handler: [call, { do: "snooze once" }],
      expected: { job: "dead", error: "compute the list in a step" },
    }),
  ),
  ...Object.entries(CHANGED_LISTS).map(
    ([change, call]): Scenario => ({
      name: `call: a list with ${change} is a mistake`,
      handler: [call, { do: "snooze once" }],
      expected: { job: "dead", error: "compute the list in a step, or give each child a stable id" },
    }),
  ),
  ...Object.entries(OTHER_CHILDREN).map(
    ([change, handler]): Scenario => ({
      name: `call: ${change} is a mistake`,
      handler,
      expected: { job: "dead", error: "an earlier delivery began to send" },
    }),
  ),
  ...CHANGED_KINDS,
  ...Object.entries(SAME_CHILDREN).map(
    ([change, handler]): Scenario => ({
      name: `call: a parent keeps its child if ${change}`,
      handler,
      expected: { job: "succeeded", effects: 1, reported: "" },
    }),
  ),
  {
    name: "call: one id for two values",
    handler: [callLists([childWith("a", { id: "x" }), childWith("b", { id: "x" })])],
    expected: refused("to different children"),
  },
  {
    name: "call: one id for two keys",
    handler: [callLists([childWith("a", { id: "x", key: "a" }), childWith("a", { id: "x", key: "b" })])],
    expected: refused("to different children"),
  },
  {
    name: "call: one id for different children of two calls",
    handler: [billOne("charge", { id: "x" }), { do: "snooze once" }, listNamed("refund", childWith("refund", { id: "x" }))],
    expected: { job: "dead", effects: 1, error: "to different children" },
  },
  {
    name: "call: equal children may share an id",
    handler: [billOne("a", { id: "x" }), callLists(Array(2).fill(childWith("a", { id: "x" })))],
    expected: { job: "succeeded", effects: 1, reported: "" },
  },
  {
    name: "call: a plain call with an id has a digest, and only one record",
    handler: [{ ...BILL, id: "ä" }, { do: "note the digests" }],
    expected: { notes: "done, bill 4f155a5db061" },
  },
  {
    name: "call: the digest of a child with an id has only that id",
    handler: [callLists([childWith(1, { id: "ä", key: "k", unique: "u" })]), { do: "note the digests" }],
    expected: { job: "succeeded", notes: "[done], each (partial 0) 4f155a5db061, each 4f155a5db061" },
  },
  {
    name: "call: the digest of any other child has its key, its unique name and its JSON",
    handler: [callLists([childWith(ORDINARY_JSON, { key: "k", unique: "ü" })]), { do: "note the digests" }],
    expected: { job: "succeeded", notes: "[done], each (partial 0) 70978bebad9f, each 70978bebad9f" },
  },
  { name: "call: any other plain call has no digest", handler: [BILL, { do: "note the digests" }], expected: { notes: "done, bill" } },
  {
    name: "call: the default id of a plain call has no digest",
    handler: [{ ...BILL, handler: [{ do: "note the id" }] }],
    expected: { job: "succeeded", notes: "PARENT bill 0, done" },
  },
  { name: "call: too many children", handler: [callEach(10_001)], expected: refused("the limit is 10000") },
  { name: "call: a name that is too long", handler: [{ ...BILL, name: "😀".repeat(121) }], expected: refused("use at most 240") },
  { name: "call: a reserved name", handler: [{ ...BILL, name: "bill (redriven 1)" }], expected: refused("reserved") },
  { name: "call: a missing queue", handler: [{ ...BILL, queue: "missing" }], expected: { ...refused("missing"), worker: "returns" } },
  {
    name: "call: the parent's key in an ordered queue",
    settings: { ordered: true },
    handler: [{ ...BILL, key: "customer" }],
    expected: refused("each would wait for the other"),
  },
];
