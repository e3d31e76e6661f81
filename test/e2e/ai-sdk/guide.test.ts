/**
 * Runs the chat of `docs/start/ai-responses.md`, which saves its whole list of messages, with the SDK's own class `Chat`.
 * `PICO_TEST_AI_VERSIONS` names other versions, separated by commas, as the long tier does.
 */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { loadProject } from "./project.ts";
import { chunksOfEveryKind } from "./sample-chunks.ts";
import { ChatStage, linesOf, shows } from "./stage.ts";

setDefaultTimeout(120_000);

const VERSIONS = process.env.PICO_TEST_AI_VERSIONS?.split(",") ?? ["7.1.5"];
const HOUR_MS = 3_600_000;

let node: MemoryNode;

beforeAll(async () => {
  globalThis.AI_SDK_LOG_WARNINGS = false;
  node = await MemoryNode.start();
});
afterAll(() => node[Symbol.asyncDispose]());

/** Checks the page, and the list that its next question saves. Returns the prompt that the model got. */
async function expectToKeep(stage: ChatStage, chat, lines: string[], databaseLines = lines): Promise<string> {
  expect(chat.error).toBeUndefined();
  expect(linesOf(chat.messages)).toEqual(lines);
  const asking = chat.sendMessage({ text: "And then?" });
  const turn = await Promise.race([stage.model.next(), asking.then(() => Promise.reject(chat.error))]);
  turn.says("That is all.").ends();
  await asking;
  expect(chat.error).toBeUndefined();
  expect(linesOf(stage.saved)).toEqual([...(stage.history === "page" ? lines : databaseLines), "And then?", "That is all."]);
  return turn.prompt;
}

/** Lets the model say "Almost done.", and returns a page that was loaded at that moment of the answer. */
async function reload(stage: ChatStage, moment: string) {
  const turn = (await stage.model.next()).says("Almost");
  if (moment === "after") {
    turn.says(" done.").ends();
    await stage.afterEnd(1000);
  }
  const chat = stage.open();
  const resuming = chat.resumeStream();
  await shows(chat, "Almost");
  if (moment === "during") turn.says(" done.").ends();
  await resuming;
  return chat;
}

/** Returns a page that shows the first half of an answer. */
async function beginAnswer(stage: ChatStage) {
  const chat = stage.open();
  const asking = chat.sendMessage({ text: "Count." });
  const turn = (await stage.model.next()).says("One");
  await shows(chat, "One");
  return { chat, asking, turn };
}

const SETUPS = VERSIONS.flatMap((version) => [
  [version, "page"],
  [version, "database"],
]);

describe.each(SETUPS)("with version %s of the AI SDK, and the history from the %s", (version, history) => {
  const major = Number.parseInt(version, 10);
  let folder: Awaited<ReturnType<typeof makeTemporaryFolder>>;
  let project: Awaited<ReturnType<typeof loadProject>>;

  beforeAll(async () => {
    folder = await makeTemporaryFolder();
    project = await loadProject(folder.path, version);
  }, 480_000);
  afterAll(() => folder[Symbol.asyncDispose]());

  async function decide(stage: ChatStage, decision: object, meanwhile = async () => {}) {
    const chat = stage.open();
    const asking = chat.sendMessage({ text: "Pay." });
    (await stage.model.next()).says("May I?").calls("pay");
    await asking;
    await meanwhile();
    await chat.addToolApprovalResponse({ id: chat.lastMessage.parts.at(-1).approval.id, ...decision });
    return chat;
  }

  describe.each(["during", "after"])("a reload %s an answer", (moment) => {
    test("keeps the question and the answer", async () => {
      using stage = new ChatStage(node, project, history);
      void stage.open().sendMessage({ text: "Ready?" });
      await expectToKeep(stage, await reload(stage, moment), ["Ready?", "Almost done."]);
    });

    test("keeps the outputs of the page's tools, and does not run them again", async () => {
      using stage = new ChatStage(node, project, history);
      void stage.open().sendMessage({ text: "Where?" });
      (await stage.model.next()).calls("locate");
      (await stage.model.next()).calls("locate");
      const lines = ["Where?", "tool-locate: city 1 | tool-locate: city 2 | Almost done."];
      const prompt = await expectToKeep(stage, await reload(stage, moment), lines);
      expect(JSON.parse(prompt).filter(({ role }) => role === "tool")).toHaveLength(2);
      expect(stage.pageToolCount).toBe(2);
    });

    // Version 5 has no approvals.
    if (major === 5) return;
    const linesWith = (call: string) => ["Pay.", `May I? | tool-pay: ${call} | Almost done.`];

    test.each(["is still there", "has expired"])("keeps an approval, if the stream %s when the user decides", async (state) => {
      using stage = new ChatStage(node, project, history);
      await decide(stage, { approved: true }, async () => {
        if (state === "has expired") await stage.stream.delete();
      });
      const call = major === 6 ? "payment 1" : "payment 1 (approved)";
      await expectToKeep(stage, await reload(stage, moment), linesWith(call), linesWith("payment 1 (approved)"));
      expect(stage.paymentCount).toBe(1);
    });

    test("keeps a denial and its reason", async () => {
      using stage = new ChatStage(node, project, history);
      await decide(stage, { approved: false, reason: "too much" });
      const call = major === 6 ? "too much" : "output-denied (too much)";
      const prompt = await expectToKeep(stage, await reload(stage, moment), linesWith(call), linesWith("output-denied (too much)"));
      expect(prompt).toContain("too much");
      expect(stage.paymentCount).toBe(0);
    });
  });

  test("the replay of a continued answer rebuilds every kind of part", async () => {
    using stage = new ChatStage(node, project, history);
    const relay = stage.backend.client.relay(stage.stream.name, { aiSdkVersion: version });
    async function replayedMessage(values: object[], continues?: object) {
      await relay.start(() => values, { continues });
      await stage.afterEnd(0);
      const chat = stage.open();
      await chat.resumeStream();
      expect(chat.error).toBeUndefined();
      return JSON.parse(JSON.stringify(chat.lastMessage, (name, value) => (name === "providerExecuted" && !value ? undefined : value)));
    }
    const original = await replayedMessage(chunksOfEveryKind(major));
    expect(original.parts.length).toBeGreaterThan(15);
    expect(await replayedMessage([], original)).toEqual(original);
  });

  test("a replay keeps the data that the backend has written before the answer's start", async () => {
    using stage = new ChatStage(node, project, history);
    const values = [
      { type: "data-notice", data: 1 },
      { type: "start", messageId: "answer" },
    ];
    await stage.backend.client.relay(stage.stream.name).start(() => values, { continues: { id: "question", role: "user", parts: [] } });
    await stage.afterEnd(0);
    const chat = stage.open();
    await chat.resumeStream();
    expect(chat.messages).toMatchObject([{ id: "answer", parts: [values[0]] }]);
  });

  test("a regenerated answer replaces the saved one", async () => {
    using stage = new ChatStage(node, project, history);
    const { chat, asking, turn } = await beginAnswer(stage);
    turn.ends();
    await asking;
    const regenerating = chat.regenerate();
    (await stage.model.next()).says("Zero").ends();
    await regenerating;
    await expectToKeep(stage, chat, ["Count.", "Zero"]);
  });

  test("the responses have the header of the SDK's protocol", async () => {
    using stage = new ChatStage(node, project, history);
    const name = "x-vercel-ai-ui-message-stream";
    const relay = stage.backend.client.relay(stage.stream.name);
    const responses = [await relay.resume({ unfinished: "missing" }), await relay.start(() => [{ type: "start", messageId: "answer" }])];
    await stage.afterEnd(0);
    responses.push(await relay.resume());
    for (const response of responses) expect(response.headers.get(name)).toBe(project.ai.UI_MESSAGE_STREAM_HEADERS[name]);
  });

  if (history === "database") {
    /** Lets the model answer the request, and returns its prompt. */
    async function answer(stage: ChatStage, chat, asking: Promise<void>, text: string): Promise<string> {
      const turn = await Promise.race([stage.model.next(), asking.then(() => Promise.reject(chat.error))]);
      turn.says(text).ends();
      await asking;
      return turn.prompt;
    }
    const ask = (stage: ChatStage, chat, text: string) => answer(stage, chat, chat.sendMessage({ text }), text.toUpperCase());

    async function failToSend(stage: ChatStage, chat, send: () => unknown): Promise<void> {
      stage.losesRequests = true;
      await send();
      await eventually(() => chat.status === "error");
      stage.losesRequests = false;
    }

    describe("after a failed request, the next question brings along", () => {
      test("its question", async () => {
        using stage = new ChatStage(node, project, history);
        const chat = stage.open();
        await ask(stage, chat, "one");
        await failToSend(stage, chat, () => chat.sendMessage({ text: "two" }));
        expect(await ask(stage, chat, "retry that")).toContain("two");
        expect(linesOf(stage.saved)).toEqual(["one", "ONE", "two", "retry that", "RETRY THAT"]);
      });

      test("its tool's output", async () => {
        using stage = new ChatStage(node, project, history);
        const chat = stage.open();
        void chat.sendMessage({ text: "Where?" });
        const turn = await stage.model.next();
        await failToSend(stage, chat, () => turn.calls("locate"));
        expect(await ask(stage, chat, "retry that")).toContain("city 1");
        expect(linesOf(stage.saved)).toEqual(["Where?", "tool-locate: city 1", "retry that", "RETRY THAT"]);
      });

      if (major === 5) return;
      test.each([
        ["its denial", { approved: false, reason: "too much" }, "output-denied (too much)"],
        ["no approval", { approved: true }, "approval-requested"],
      ])("%s", async (_name, decision, call) => {
        using stage = new ChatStage(node, project, history);
        const chat = await decide(stage, decision, async () => {
          stage.losesRequests = true;
        });
        await failToSend(stage, chat, () => {});
        expect((await ask(stage, chat, "go on")).includes("too much")).toBe(!decision.approved);
        expect(linesOf(stage.saved)).toEqual(["Pay.", `May I? | tool-pay: ${call}`, "go on", "GO ON"]);
        expect(stage.paymentCount).toBe(0);
      });
    });

    test("a page can edit an earlier question, and regenerate an earlier answer", async () => {
      using stage = new ChatStage(node, project, history);
      const first = stage.open();
      await ask(stage, first, "one");
      const chat = stage.open();
      for (const text of ["two", "three"]) await ask(stage, chat, text);
      await answer(stage, chat, chat.regenerate({ messageId: chat.messages[3].id }), "2");
      expect(linesOf(stage.saved)).toEqual(["one", "ONE", "two", "2"]);
      await answer(stage, chat, chat.sendMessage({ text: "zero", messageId: chat.messages[0].id }), "0");
      expect(linesOf(stage.saved)).toEqual(["zero", "0"]);
    });

    test.each([
      ["edit its question", (chat) => chat.sendMessage({ text: "2", messageId: chat.messages[2].id }), ["one", "ONE", "2", "new"]],
      ["regenerate an earlier answer", (chat) => chat.regenerate({ messageId: chat.messages[1].id }), ["one", "new"]],
    ])("during an answer, a page can %s", async (_name, send, lines) => {
      using stage = new ChatStage(node, project, history);
      const chat = stage.open();
      await ask(stage, chat, "one");
      void chat.sendMessage({ text: "two" });
      (await stage.model.next()).says("Half");
      await shows(chat, "Half");
      await stage.backend.passUntil(answer(stage, chat, send(chat), "new"));
      expect(linesOf(stage.saved)).toEqual(lines);
    });

    test("a failed question that the page removes is in no later prompt", async () => {
      using stage = new ChatStage(node, project, history);
      const chat = stage.open();
      await ask(stage, chat, "one");
      stage.losesResponses = true;
      await chat.sendMessage({ text: "bad" });
      stage.losesResponses = false;
      (await stage.model.next()).ends();
      await stage.afterEnd(0);
      chat.messages = chat.messages.slice(0, -1);
      await ask(stage, chat, "two");
      expect(linesOf(stage.saved)).toEqual(["one", "ONE", "two", "TWO"]);
    });

    test("an edit replaces a running answer that has not reached the page", async () => {
      using stage = new ChatStage(node, project, history);
      const chat = stage.open();
      stage.losesResponses = true;
      await chat.sendMessage({ text: "one" });
      stage.losesResponses = false;
      (await stage.model.next()).says("Half");
      const other = stage.open();
      void other.resumeStream();
      await shows(other, "Half");
      await stage.backend.passUntil(answer(stage, chat, chat.sendMessage({ text: "1", messageId: chat.messages[0].id }), "new"));
      expect(linesOf(stage.saved)).toEqual(["1", "new"]);
    });

    describe("an outdated page", () => {
      test.each([
        ["regenerates", (chat) => chat.regenerate()],
        ["edits", (chat) => chat.sendMessage({ text: "zero", messageId: chat.messages[0].id })],
      ])("that %s is told to reload, and neither erases nor stops the other's answer", async (_name, send) => {
        using stage = new ChatStage(node, project, history);
        const outdated = stage.open();
        await ask(stage, outdated, "one");
        const asking = stage.open().sendMessage({ text: "two" });
        const turn = await stage.model.next();
        void send(outdated);
        await eventually(() => outdated.error !== undefined || stage.model.turns.length > 2);
        expect(outdated.error?.message).toContain("Reload the page.");
        turn.says("TWO").ends();
        await asking;
        expect(linesOf(stage.saved)).toEqual(["one", "ONE", "two", "TWO"]);
      });

      if (major === 5) return;
      test("that repeats an approval does not run its tool again", async () => {
        using stage = new ChatStage(node, project, history);
        await decide(stage, { approved: true }, async () => {
          const other = stage.open();
          await other.addToolApprovalResponse({ id: other.lastMessage.parts.at(-1).approval.id, approved: true });
          (await stage.model.next()).says("Paid.").ends();
          await stage.afterEnd(0);
        });
        (await stage.model.next()).says("Done.").ends();
        await stage.afterEnd(0);
        expect(linesOf(stage.saved)).toEqual(["Pay.", "May I? | tool-pay: payment 1 (approved) | Paid. | Done."]);
        expect(stage.paymentCount).toBe(1);
      });
    });
  }

  describe("a page that returns an hour after the answer's end", () => {
    async function loseSecondHalf(stage: ChatStage) {
      const { chat, asking, turn } = await beginAnswer(stage);
      stage.cutConnections();
      await asking;
      turn.says(", two.").ends();
      await stage.afterEnd(HOUR_MS);
      expect(linesOf(chat.messages)).toEqual(["Count.", "One"]);
      return chat;
    }

    test("gets the whole answer, also at its second try", async () => {
      using stage = new ChatStage(node, project, history);
      const chat = await loseSecondHalf(stage);
      stage.losesResponses = true;
      await chat.resumeStream();
      stage.losesResponses = false;
      await chat.resumeStream();
      await expectToKeep(stage, chat, ["Count.", "One, two."]);
    });

    if (history === "database") {
      test("does not save over the answer if it asks without resuming", async () => {
        using stage = new ChatStage(node, project, history);
        const chat = await loseSecondHalf(stage);
        chat.clearError();
        await expectToKeep(stage, chat, ["Count.", "One"], ["Count.", "One, two."]);
      });
    }

    test("is told to reload if another device is getting a later answer", async () => {
      using stage = new ChatStage(node, project, history);
      const chat = await loseSecondHalf(stage);
      void stage.open().sendMessage({ text: "More." });
      (await stage.model.next()).says("Three");
      void chat.resumeStream();
      await eventually(() => chat.messages.length > 2 || /Reload/.test(chat.error?.message));
      expect(linesOf(chat.messages)).toEqual(["Count.", "One"]);
    });

    test("gets an answer of which it has seen nothing", async () => {
      using stage = new ChatStage(node, project, history);
      const chat = stage.open();
      stage.losesResponses = true;
      await chat.sendMessage({ text: "Count." });
      (await stage.model.next()).says("One, two.").ends();
      await stage.afterEnd(HOUR_MS);
      stage.losesResponses = false;
      await chat.resumeStream();
      await expectToKeep(stage, chat, ["Count.", "One, two."]);
    });

    test("keeps an error if the stream has expired, and has the answer after a reload", async () => {
      using stage = new ChatStage(node, project, history);
      const chat = await loseSecondHalf(stage);
      await stage.stream.delete();
      await chat.resumeStream();
      expect(chat.error?.message).toBe("The answer cannot be found. Reload the page.");
      const reloaded = stage.open();
      await reloaded.resumeStream();
      await expectToKeep(stage, reloaded, ["Count.", "One, two."]);
    });
  });

  describe("Stop", () => {
    test("shows no error, and responds once the partial answer is saved", async () => {
      using stage = new ChatStage(node, project, history);
      const { chat, asking } = await beginAnswer(stage);
      const stopping = stage.stop(chat).then(() => linesOf(stage.saved));
      await asking;
      expect(await stage.backend.passUntil(stopping)).toEqual(["Count.", "One"]);
      await expectToKeep(stage, chat, ["Count.", "One"]);
    });

    test.each(["the backend's route", "the SDK's own stop"])("by %s loses no question that follows immediately", async (way) => {
      using stage = new ChatStage(node, project, history);
      const { chat, asking, turn } = await beginAnswer(stage);
      const slowSave = Promise.withResolvers<void>();
      stage.saveDelay = slowSave.promise;
      const stopping = way === "the backend's route" ? stage.stop(chat) : chat.stop();
      await asking;
      const keeping = expectToKeep(stage, chat, ["Count.", "One"]);
      await stage.lastRecordIs('"stopped"');
      await stage.backend.pass(1000);
      await eventually(() => turn.signal.aborted && stage.pendingSaveCount === 1);
      stage.saveDelay = Promise.resolve();
      await stage.backend.pass(1000);
      expect(stage.model.turns).toHaveLength(1);
      slowSave.resolve();
      await stage.backend.passUntil(Promise.all([keeping, stopping]));
    });

    test("that overtakes its question still ends the answer", async () => {
      using stage = new ChatStage(node, project, history);
      const arrival = Promise.withResolvers<void>();
      stage.backend.intercept = (line, send) => (line.startsWith("PUT") ? arrival.promise.then(send) : send().finally(arrival.resolve));
      const chat = stage.open();
      const asking = chat.sendMessage({ text: "Count." });
      await eventually(() => stage.startCount === 1);
      const stopping = stage.stop(chat);
      const turn = await stage.model.next();
      await asking;
      await stage.backend.passUntil(stopping);
      expect(turn.signal.aborted).toBe(true);
    });

    test("before the first word leaves a chat that can go on", async () => {
      using stage = new ChatStage(node, project, history);
      const chat = stage.open();
      const asking = chat.sendMessage({ text: "Count." });
      await stage.model.next();
      await stage.backend.passUntil(Promise.all([asking, stage.stop(chat)]));
      const next = chat.sendMessage({ text: "Again." });
      (await stage.model.next()).says("One.").ends();
      await next;
      expect(linesOf(stage.saved)).toEqual(["Count.", "Again.", "One."]);
    });

    test("after a tool's output does not make the page send its request again", async () => {
      using stage = new ChatStage(node, project, history);
      const chat = stage.open();
      void chat.sendMessage({ text: "Search." });
      stage.search.resolve("found");
      (await stage.model.next()).calls("search");
      await stage.model.next();
      await shows(chat, "found");
      await stage.backend.passUntil(stage.stop(chat));
      await eventually(() => chat.status === "ready" || stage.startCount > 1);
      expect(stage.startCount).toBe(1);
      await expectToKeep(stage, chat, ["Search.", "tool-search: found"]);
    });

    if (major > 5) {
      test("during an approved tool does not run it again, and the chat can go on", async () => {
        using stage = new ChatStage(node, project, history);
        stage.paymentDelay = new Promise(() => {});
        const chat = await decide(stage, { approved: true });
        await eventually(() => stage.paymentCount === 1);
        await stage.backend.passUntil(stage.stop(chat));
        await eventually(() => chat.status === "ready" || stage.startCount > 2);
        expect(stage.startCount).toBe(2);
        const lines = ["Pay.", "May I? | tool-pay: approval-responded (approved)"];
        expect(await stage.backend.passUntil(expectToKeep(stage, chat, lines))).toContain("may or may not");
        expect(stage.paymentCount).toBe(1);
      });
    }

    test("during a tool that ignores its signal loses no later question", async () => {
      using stage = new ChatStage(node, project, history);
      const chat = stage.open();
      const asking = chat.sendMessage({ text: "Search." });
      (await stage.model.next()).calls("search");
      await shows(chat, "tool-search");
      await stage.backend.passUntil(Promise.all([asking, stage.stop(chat)]));
      expect(linesOf(stage.saved)).toEqual(["Search.", "tool-search: input-available"]);
      await stage.backend.passUntil(expectToKeep(stage, chat, ["Search.", "tool-search: input-available"]));
      const before = stage.saved;
      stage.search.resolve("found");
      await stage.backend.pass(2000);
      expect(linesOf(stage.saved)).toEqual(linesOf(before));
    });
  });
});
