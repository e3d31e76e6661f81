/** The handler of an agent's job. Each turn of the model is a step, so a second attempt goes on after the last finished turn. */
import { convertToModelMessages, streamText, toUIMessageStream, type UIMessageChunk } from "ai";
import type { AgentMessage } from "./agent-jobs";
import { type ChatMessage, loadMessagesBefore, saveMessage } from "./history";
import { model, TURNS_MAX, tools } from "./model";

interface Progress {
  readonly answer: ChatMessage;
  readonly isFinished: boolean;
}

export async function runAgent(job: AgentMessage): Promise<void> {
  const { chatId, answerId } = job.data;
  const history = await loadMessagesBefore(chatId, answerId);
  let progress: Progress = { answer: { id: answerId, role: "assistant", parts: [] }, isFinished: false };
  for (let turn = 0; turn < TURNS_MAX && !progress.isFinished; turn++) {
    progress = (await job.step(`turn ${turn}`, () => runTurn(job, turn, history, progress.answer))) as Progress;
  }
  await saveMessage(chatId, { ...progress.answer, metadata: { isComplete: true } });
}

/** Calls the model once, and then the tools that it asks for. A tool runs again if its turn does, so make it safe to repeat. */
async function runTurn(job: AgentMessage, turn: number, history: ChatMessage[], before: ChatMessage): Promise<Progress> {
  const originalMessages = [...history, before];
  const messages = await convertToModelMessages(originalMessages, { ignoreIncompleteToolCalls: true });
  const result = streamText({ model, tools, messages, abortSignal: job.signal });
  let answer = before;
  const chunks = toUIMessageStream<typeof tools, ChatMessage>({
    stream: result.stream,
    originalMessages,
    sendFinish: false,
    onEnd({ responseMessage }) {
      answer = responseMessage;
    },
  });

  let reported = Promise.resolve();
  function write(chunk: UIMessageChunk): void {
    // The job is tried again, so the page must not get this error.
    if (chunk.type === "error") throw new Error(`the model failed in turn ${turn}`);
    // Reports keep their order and share requests, so only the last one is awaited.
    reported = job.report({ turn, chunk });
  }
  await chunks.pipeTo(new WritableStream({ write }));
  await reported;
  await saveMessage(job.data.chatId, answer);
  // After an abort, the chunks end without an error. The turn must not be stored as finished.
  job.signal.throwIfAborted();
  return { answer, isFinished: (await result.finishReason) !== "tool-calls" };
}
