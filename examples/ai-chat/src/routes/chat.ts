/** The model runs in the process that got the question, and a relay passes its answer to any number of pages. */
import { convertToModelMessages, isStepCount, streamText, toUIMessageStream } from "ai";
import type { PicoRelay } from "picomq-client";
import { type ChatMessage, loadMessagesBefore, saveMessage, saveQuestions } from "../history";
import { model, TURNS_MAX, tools } from "../model";
import { pico } from "../pico";
import { checkAccess, readQuestions } from "./checks";

const relayOf = (chatId: string): PicoRelay => pico.relay(`/chats/${chatId}/answer`);

export async function startAnswer(request: Request, chatId: string, waitUntil?: (run: Promise<void>) => void): Promise<Response> {
  const questions = (await checkAccess(request, chatId)) ?? (await readQuestions(request));
  if (questions instanceof Response) return questions;
  const answerId = await saveQuestions(chatId, questions);
  return relayOf(chatId).start((signal) => generateAnswer(chatId, answerId, signal), { waitUntil });
}

export async function resumeAnswer(request: Request, chatId: string): Promise<Response> {
  return (await checkAccess(request, chatId)) ?? relayOf(chatId).resume({ unfinished: request.headers.get("x-unfinished") });
}

export async function stopAnswer(request: Request, chatId: string): Promise<Response> {
  return (await checkAccess(request, chatId)) ?? Response.json({ stopped: await relayOf(chatId).stop() });
}

async function generateAnswer(chatId: string, answerId: string, abortSignal: AbortSignal): Promise<ReadableStream> {
  const history = await loadMessagesBefore(chatId, answerId);
  // A stop during a tool leaves a call without a result, which a model would reject.
  const messages = await convertToModelMessages(history, { ignoreIncompleteToolCalls: true });
  const { stream } = streamText({ model, tools, messages, abortSignal, stopWhen: isStepCount(TURNS_MAX) });
  return toUIMessageStream<typeof tools, ChatMessage>({
    stream,
    originalMessages: history,
    generateMessageId: () => answerId,
    messageMetadata: ({ part }) => (part.type === "finish" ? { isComplete: part.finishReason !== "error" } : undefined),
    onEnd: ({ responseMessage }) => saveMessage(chatId, responseMessage),
  });
}
