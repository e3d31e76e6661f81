/** The messages of a chat, in a stream. A message can be saved again, and keeps the position of its first version. */
import { generateId, type UIMessage } from "ai";
import { isStreamError } from "picomq-client";
import { appendOnce, pico } from "./pico";

/** An answer is complete only if the model got to its end. So neither a stop nor a crash can pass for that. */
export type ChatMessage = UIMessage<{ isComplete: boolean }>;

export interface Question {
  readonly id: string;
  readonly text: string;
}

const streamOf = (chatId: string): string => `/chats/${chatId}/messages`;

export async function loadMessages(chatId: string): Promise<ChatMessage[]> {
  const messages = new Map<string, ChatMessage>();
  try {
    for await (const record of pico.stream(streamOf(chatId)).records({ live: "off" })) {
      const message = record.json() as ChatMessage;
      // A worker that has lost its job may save a part of an answer after another worker has completed it.
      if (!messages.get(message.id)?.metadata?.isComplete) messages.set(message.id, message);
    }
  } catch (error) {
    if (!isStreamError(error, "not_found")) throw error;
  }
  return [...messages.values()];
}

export async function saveMessage(chatId: string, message: ChatMessage): Promise<void> {
  await appendOnce(streamOf(chatId), [message]);
}

/**
 * Saves the questions that the chat lacks, and an empty answer, whose id it returns. That holds the position of the real one, which may be
 * saved after the next question.
 */
export async function saveQuestions(chatId: string, questions: readonly Question[]): Promise<string> {
  const savedIds = new Set((await loadMessages(chatId)).map(({ id }) => id));
  const unsaved = questions.filter(({ id }) => !savedIds.has(id));
  const messages = unsaved.map(({ id, text }): ChatMessage => ({ id, role: "user", parts: [{ type: "text", text }] }));
  const answer: ChatMessage = { id: generateId(), role: "assistant", parts: [] };
  await appendOnce(streamOf(chatId), [...messages, answer]);
  return answer.id;
}

/** Returns what the model needs for an answer: the messages before it. */
export async function loadMessagesBefore(chatId: string, answerId: string): Promise<ChatMessage[]> {
  const messages = await loadMessages(chatId);
  const position = messages.findIndex(({ id }) => id === answerId);
  if (position === -1) throw new Error(`chat ${chatId} has no answer ${answerId}`);
  return messages.slice(0, position);
}
