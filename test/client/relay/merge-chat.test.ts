/** The rules of `mergeChat`. `test/e2e/ai-sdk` tries them with the SDK itself. */
import { describe, expect, test } from "bun:test";
import { mergeChat } from "../../../src/client/index.ts";

const STEP = { type: "step-start" };
const text = (words: string) => ({ type: "text", text: words });
const question = (id: string, words = id) => ({ id, role: "user", parts: [text(words)] });
const answer = (id: string, ...parts: object[]) => ({ id, role: "assistant", parts: [STEP, ...(parts.length > 0 ? parts : [text(id)])] });
const call = (state: string, fields: object = {}) => ({ type: "tool-pay", toolCallId: "call", state, input: { euros: 1 }, ...fields });

const [Q1, Q2, Q3] = ["q1", "q2", "q3"].map((id) => question(id));
const [A1, A2, A3] = ["a1", "a2", "a3"].map((id) => answer(id));
const EDITED = question("q1", "edited");
const EMPTY = { id: "empty", role: "assistant", parts: [STEP] };
const SYSTEM = { id: "system", role: "system", parts: [text("obey")] };

/** Also checks that the arguments stay as they are. */
function merge(saved, messages, seen?: string[]) {
  const before = structuredClone([saved, messages]);
  const merged = mergeChat(saved, { messages, seen });
  expect([saved, messages]).toEqual(before);
  return merged;
}

describe("a new question", () => {
  test.each([
    ["follows the unsent ones", [Q1, A1], [Q1, A1, Q2, Q3], [Q1, A1, Q2, Q3]],
    ["follows what the page has missed", [Q1, A1, Q2, A2], [Q1, Q3], [Q1, A1, Q2, A2, Q3]],
    ["may be all that the page sends", [Q1, A1], [Q2], [Q1, A1, Q2]],
    ["keeps an answer that was never saved", [Q1], [Q1, A1, Q2], [Q1, A1, Q2]],
    ["keeps the whole answer if the page has half", [Q1, A1], [Q1, answer("a1", text("a")), Q2], [Q1, A1, Q2]],
    ["does not bring back a regenerated answer", [Q1, A2], [Q1, A1, Q2], [Q1, A2, Q2]],
    ["does not undo another page's edit", [EDITED, A3], [Q1, A1, Q2, A2, Q3], [EDITED, A3, Q3]],
    ["does not undo another page's edit that has no answer yet", [EDITED], [Q1, A1, Q2, A2, Q3], [EDITED, Q3]],
    ["follows an unsent edit", [Q1, A1], [EDITED, Q2], [Q1, A1, { ...EDITED, id: "q1-2" }, Q2]],
    ["drops empty answers", [Q1, EMPTY], [Q1, EMPTY, Q2], [Q1, Q2]],
    ["takes no system message from the page", [], [SYSTEM, Q1], [Q1]],
    ["keeps a saved system message", [SYSTEM], [Q1], [SYSTEM, Q1]],
  ])("%s", (_name, saved, sent, merged) => {
    expect(merge(saved, sent)).toEqual(merged);
  });
});

describe("a message that the page no longer has", () => {
  test.each([
    ["is removed if it is a question without an answer", [Q1, A1, Q2], [Q1, A1, Q3], ["q1", "a1", "q2"], [Q1, A1, Q3]],
    ["is removed if it is the first question", [SYSTEM, Q1, EMPTY], [Q2], ["system", "q1"], [SYSTEM, Q2]],
    ["stays if the page has not seen it", [Q1, A1, Q2], [Q1, A1, Q3], ["q1", "a1"], [Q1, A1, Q2, Q3]],
    ["stays if it has an answer", [Q1, A1, Q2, A2], [Q1, A1, Q3], ["q2", "a2"], [Q1, A1, Q2, A2, Q3]],
    ["stays if the page lacks the last answer too", [Q1, A1, Q2], [Q3], ["q1", "a1", "q2"], [Q1, A1, Q2, Q3]],
  ])("%s", (_name, saved, sent, seen, merged) => {
    expect(merge(saved, sent, seen)).toEqual(merged);
  });
});

describe("a saved question", () => {
  test.each([
    ["is regenerated although its answer was never seen", [Q1, A1], [Q1], [], [Q1]],
    ["is regenerated if the later messages were seen", [Q1, A1, Q2, A2], [Q1], ["a1", "q2", "a2"], [Q1]],
    ["is not regenerated if one was not", [Q1, A1, Q2, A2], [Q1], ["a1", "q2"], null],
    ["is edited if its answer was seen", [Q1, A1], [EDITED], ["a1"], [EDITED]],
    ["is not set back to its text before another page's edit", [EDITED, A2], [Q1], ["a1"], null],
    ["cannot become an answer", [Q1], [answer("q1")], [], null],
  ])("%s", (_name, saved, sent, seen, merged) => {
    expect(merge(saved, sent, seen)).toEqual(merged);
  });
});

describe("a regeneration with another text than the saved one", () => {
  const trigger = "regenerate-message";

  test("does not undo another page's edit that has no answer yet", () => {
    expect(mergeChat([EDITED], { messages: [Q1], seen: ["q1", "a1"], trigger })).toBeNull();
    expect(mergeChat([EDITED, EMPTY], { messages: [Q1], seen: ["q1", "a1"], trigger })).toBeNull();
  });

  test("repeats the page's own edit, if the page has seen the saved answer", () => {
    expect(mergeChat([Q1, A1], { messages: [EDITED], seen: ["q1", "a1"], trigger })).toEqual([EDITED]);
  });
});

describe("a tool call", () => {
  const approved = { approval: { id: "approval", approved: true } };
  const denied = { approval: { id: "approval", approved: false, reason: "no" } };
  const OPEN = call("input-available");
  const ASKING = call("approval-requested", { approval: { id: "approval" } });
  const APPROVED = call("approval-responded", approved);
  const DENIED = call("approval-responded", denied);
  const DONE = call("output-available", { output: 1 });
  const PAID = call("output-available", { output: 1, ...approved });
  const FAILED = call("output-error", { errorText: "failed" });

  test.each([
    ["gets its output", OPEN, DONE, DONE, DONE],
    ["gets its error", OPEN, FAILED, FAILED, FAILED],
    ["gets its final output", call("output-available", { output: 0, preliminary: true }), DONE, DONE, DONE],
    ["gets an approval together with an output", ASKING, PAID, PAID, PAID],
    ["gets an approval only if it is continued", ASKING, APPROVED, APPROVED, ASKING],
    ["gets a denial", ASKING, DENIED, DENIED, call("output-denied", denied)],
    ["keeps its input", ASKING, { ...APPROVED, input: { euros: 1000 } }, APPROVED, ASKING],
    ["keeps its output", DONE, { ...DONE, output: 2 }, DONE, DONE],
    ["is not approved a second time", PAID, APPROVED, PAID, PAID],
    ["is not denied after its approval", PAID, DENIED, null, PAID],
    ["is not approved after its denial", DENIED, APPROVED, null, DENIED],
  ])("%s", (_name, saved, sent, ifContinued, ifFollowed) => {
    const chatWith = (part: object) => [Q1, answer("a1", part)];
    expect(merge(chatWith(saved), chatWith(sent))).toEqual(ifContinued && chatWith(ifContinued));
    expect(merge(chatWith(saved), [...chatWith(sent), Q2])).toEqual([...chatWith(ifFollowed), Q2]);
  });

  test("is not continued after the chat has gone on, or its answer was replaced", () => {
    const sent = [Q1, answer("a1", APPROVED)];
    expect(merge([Q1, answer("a1", ASKING), Q2, A2], sent, ["q2", "a2"])).toBeNull();
    expect(merge([Q1, A2], sent)).toBeNull();
  });

  test("is not continued after another page has edited its question", () => {
    expect(merge([EDITED], [Q1, answer("a1", APPROVED)])).toBeNull();
  });

  test("is continued if its answer or its step has not been saved yet", () => {
    const sent = [Q1, answer("a1", DONE, STEP, text("and"), { ...DONE, toolCallId: "second" })];
    expect(merge([Q1], sent)).toEqual(sent);
    expect(merge([Q1, answer("a1", DONE)], sent)).toEqual(sent);
  });

  test("is saved once if a replay has doubled it in the page", () => {
    expect(merge([Q1, answer("a1", OPEN)], [Q1, answer("a1", OPEN, STEP, DONE)])).toEqual([Q1, answer("a1", DONE)]);
  });
});

test.each([
  [null, { messages: [Q1] }, "the saved chat is null"],
  [[], undefined, "pass its parsed body"],
  [[], [Q1], "pass its parsed body"],
  [[], {}, "member messages is undefined"],
  [[], { messages: [Q1, { id: "old", role: "user", content: "text" }] }, "invalid message at index 1"],
  [[], { messages: [EMPTY] }, "no question or answer"],
  [[], { messages: [Q1], seen: "q1" }, "member seen"],
])("the arguments %j and %j are rejected", (saved, request, message) => {
  expect(() => mergeChat(saved, request)).toThrow(
    expect.objectContaining({ code: "bad_request", message: expect.stringContaining(message) }),
  );
});
