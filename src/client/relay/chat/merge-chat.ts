/**
 * Merges the request of an AI SDK page into the chat that a backend has saved.
 *
 * Neither side has everything. The page has what it has failed to send, and the saved chat has what the page has missed, such as the
 * questions of another tab.
 *
 * Invariants:
 * - A saved message is removed only by an edit or a regeneration, or if it is an unanswered question that the page has dropped. Apart from
 *   the answer that is regenerated, the page must have seen it.
 * - A saved answer only gains content (`merge-answer.ts`).
 * - The result ends with the page's last message, which is the one that the SDK answers or continues.
 */
import { isObject } from "../../../lib/encoding/json-value.ts";
import { describeValue, invalidInput } from "../../core/arguments/input.ts";
import type { RelayMessage } from "../message-chunks.ts";
import { isMessage } from "../options.ts";
import { continueAnswer, hasContent, partsOf, settleAnswer } from "./merge-answer.ts";

/** The body of the request that a page of the AI SDK sends. Its other members are ignored. */
export interface ChatRequest<Message extends RelayMessage = RelayMessage> {
  /** The page's messages, up to the one that is to be answered or continued. */
  readonly messages: readonly Message[];
  /**
   * The ids of all messages that the page has shown. The SDK does not send the messages that an edit or a regeneration removes, so only
   * this tells them from messages that the page has missed. @default none
   */
  readonly seen?: readonly string[] | undefined;
  /** The SDK sends `regenerate-message` for a regeneration, and `submit-message` otherwise. */
  readonly trigger?: string | undefined;
}

/**
 * Returns the chat to save and to give to the model: the saved messages, with the questions, tool outputs and decisions that only the page
 * has. Returns null if the request conflicts with messages that the page has not seen, so that the page must reload. It changes neither
 * argument.
 *
 * Errors: `bad_request` if `saved` or the request's `messages` is not a list of messages, or the request has nothing to answer.
 *
 * @example
 * ```ts
 * import { mergeChat } from "picomq/client";
 *
 * const question = (id: string, text: string) => ({ id, role: "user", parts: [{ type: "text", text }] });
 * const messages = mergeChat([], { messages: [question("1", "Is it raining?"), question("2", "Retry that.")] });
 * console.log(messages?.length);
 * ```
 */
export function mergeChat<Message extends RelayMessage>(saved: readonly Message[], request: ChatRequest<Message>): Message[] | null {
  checkArguments(saved, request);
  // A stop can leave an empty answer, which the SDK would reject. A page must not add to the model's instructions.
  const chat = saved.filter(hasContent);
  const sent = request.messages.filter((message) => hasContent(message) && (isQuestion(message) || isAnswer(message)));
  const last = sent.at(-1);
  if (last === undefined) throw invalidInput("the request has no question or answer with any content; send the page's messages");

  const copies = new Map(sent.map((message) => [message.id, message]));
  const merged = chat.map((message) => {
    const copy = copies.get(message.id);
    return copy !== undefined && copy !== last && isAnswer(message) ? settleAnswer(message, copy) : message;
  });
  const index = merged.findIndex(({ id }) => id === last.id);
  const original = merged[index];
  if (original === undefined) return addUnsaved(withoutDropped(merged, sent, request), sent);
  if (original.role !== last.role) return null;

  const later = merged.slice(index + 1);
  if (isQuestion(last)) return mayAskAgain(original, last, later, request) ? [...merged.slice(0, index), last] : null;
  const continued = later.length === 0 ? continueAnswer(original, last) : null;
  return continued === null ? null : [...merged.slice(0, index), continued];
}

/** Leaves out the questions after the last answer that the page has shown and no longer has, as when it removes one that has failed. */
function withoutDropped<Message extends RelayMessage>(chat: readonly Message[], sent: readonly Message[], request: ChatRequest): Message[] {
  const sentIds = new Set(sent.map(({ id }) => id));
  const answerIndex = chat.findLastIndex(isAnswer);
  const lastAnswer = chat[answerIndex];
  // A page that lacks that answer too may be sending only its newest messages.
  if (lastAnswer !== undefined && !sentIds.has(lastAnswer.id)) return [...chat];
  const dropped = new Set(request.seen?.filter((id) => !sentIds.has(id)));
  return chat.filter((message, index) => index <= answerIndex || !isQuestion(message) || !dropped.has(message.id));
}

/** Adds the page's messages that follow the last one that both sides have. */
function addUnsaved<Message extends RelayMessage>(chat: readonly Message[], sent: readonly Message[]): Message[] | null {
  const byId = new Map(chat.map((message) => [message.id, message]));
  const sharedIndex = sent.findLastIndex(({ id }) => byId.has(id));
  const shared = sent[sharedIndex];
  const original = shared && byId.get(shared.id);
  const unsaved = sent.slice(sharedIndex + 1);
  const lastAnswerIndex = unsaved.findLastIndex(isAnswer);
  const hasOtherText = shared !== undefined && original !== undefined && isQuestion(shared) && isEdited(original, shared);

  // An edit whose request has failed has no answer. It comes too late to replace anything, so it counts as a new question.
  if (hasOtherText && lastAnswerIndex === -1) return [...chat, { ...shared, id: `${shared.id}-${chat.length}` }, ...unsaved];
  // If the chat has not gone on, an unsaved answer is one whose backend has died, or has yet to save it.
  if (original === chat.at(-1) && !hasOtherText) return [...chat, ...unsaved];
  // Otherwise another page has edited its question, or has replaced that answer and the questions before it.
  const unanswered = unsaved.slice(lastAnswerIndex + 1);
  return unanswered.length === 0 ? null : [...chat, ...unanswered];
}

/** A page may regenerate an answer that it has not seen, because its response may have been lost. */
function mayAskAgain(original: RelayMessage, question: RelayMessage, later: readonly RelayMessage[], request: ChatRequest): boolean {
  const seen = new Set(request.seen);
  const isRegeneration = !isEdited(original, question);
  // The page may be repeating its own failed edit. But only an answer that it has seen proves that it knows the saved text.
  if (!isRegeneration && request.trigger === "regenerate-message" && later.length === 0) return false;
  return later.every((message, index) => seen.has(message.id) || (isRegeneration && index === 0 && isAnswer(message)));
}

/** Compares only the texts, because a database may reorder fields, and a backend may replace a file with its URL. */
function isEdited(original: RelayMessage, copy: RelayMessage): boolean {
  return textOf(original) !== textOf(copy);
}

function textOf(message: RelayMessage): string {
  const texts = partsOf(message).filter(({ type }) => type === "text");
  return texts.map(({ text }) => text).join("");
}

function isQuestion({ role }: RelayMessage): boolean {
  return role === "user";
}

function isAnswer({ role }: RelayMessage): boolean {
  return role === "assistant";
}

function checkArguments(saved: unknown, request: unknown): void {
  checkMessages("the saved chat", saved);
  if (!isObject(request)) throw invalidInput(`the request is ${describeValue(request)}; pass its parsed body, which has the messages`);
  checkMessages("the request's member messages", request.messages);
  const { seen = [] } = request;
  if (!Array.isArray(seen)) throw invalidInput(`the request's member seen is ${describeValue(seen)}; send a list of message ids`);
}

function checkMessages(name: string, messages: unknown): void {
  const remedy = "pass a list of the AI SDK's messages, each with its id, role and parts";
  if (!Array.isArray(messages)) throw invalidInput(`${name} is ${describeValue(messages)}; ${remedy}`);
  const index = messages.findIndex((message) => !isMessage(message));
  if (index !== -1) throw invalidInput(`${name} has an invalid message at index ${index}; ${remedy}`);
}
