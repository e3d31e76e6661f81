/** A model that needs no API key. It calls the weather tool in its first turn and answers in its second. The question "fail" makes it fail. */
import { MockLanguageModelV4 } from "ai/test";
import { pauseBeforeWord } from "./pauses";

type Call = Parameters<MockLanguageModelV4["doStream"]>[0];
type Part = Awaited<ReturnType<MockLanguageModelV4["doStream"]>>["stream"] extends ReadableStream<infer Value> ? Value : never;

const FIRST_TURN = "Let me look up the weather in Lisbon, which takes a few seconds.";
const SECOND_TURN =
  "It is 21 degrees under clear skies. Meanwhile you could have reloaded this page, or opened another tab, and lost nothing.";
const USAGE = {
  inputTokens: { total: 0, noCache: 0, cacheRead: 0, cacheWrite: 0 },
  outputTokens: { total: 0, text: 0, reasoning: 0 },
};

async function* respond({ prompt, abortSignal }: Call): AsyncGenerator<Part> {
  const last = prompt.at(-1);
  const isFirstTurn = last?.role === "user";
  if (isFirstTurn && last.content.some((part) => part.type === "text" && part.text === "fail"))
    throw new Error("the mock model has failed");

  yield { type: "text-start", id: "text" };
  for (const word of (isFirstTurn ? FIRST_TURN : SECOND_TURN).split(" ")) {
    await pauseBeforeWord(word, abortSignal);
    yield { type: "text-delta", id: "text", delta: `${word} ` };
  }
  yield { type: "text-end", id: "text" };
  if (isFirstTurn) yield { type: "tool-call", toolCallId: crypto.randomUUID(), toolName: "weather", input: '{"city":"Lisbon"}' };
  yield { type: "finish", finishReason: { unified: isFirstTurn ? "tool-calls" : "stop", raw: undefined }, usage: USAGE };
}

export const mockModel = new MockLanguageModelV4({
  async doStream(call) {
    const parts = respond(call);
    const stream = new ReadableStream<Part>({
      async pull(controller) {
        const { done, value } = await parts.next();
        if (done) controller.close();
        else controller.enqueue(value);
      },
    });
    return { stream };
  },
});
