import { useChat } from "@ai-sdk/react";
import { DefaultChatTransport, isTextUIPart } from "ai";
import { type ReactNode, useRef } from "react";
import type { ChatMessage } from "../history";
import { Message } from "./message";
import { OutageNotice } from "./outage-notice";
import { useStop } from "./use-stop";

interface ChatProps {
  /** `/api/chat` or `/api/agent`. The page is the same for both. */
  readonly api: string;
  readonly chatId: string;
  readonly history: ChatMessage[];
}

export function Chat({ api, chatId, history }: ChatProps): ReactNode {
  // The id of the last message, if its answer did not arrive whole.
  const unfinished = useRef("");
  const { messages, status, error, sendMessage, resumeStream } = useChat<ChatMessage>({
    id: chatId,
    messages: history,
    resume: true,
    onFinish({ messages, isError }) {
      unfinished.current = isError ? (messages.at(-1)?.id ?? "") : "";
    },
    transport: new DefaultChatTransport({
      api,
      headers: () => ({ "x-unfinished": unfinished.current }),
      prepareSendMessagesRequest: ({ messages }) => ({
        api: `${api}/${chatId}`,
        body: questionsOf(messages),
      }),
    }),
  });
  const isAnswering = status === "submitted" || status === "streaming";
  const { stop, hasFailed: hasStopFailed } = useStop(`${api}/${chatId}/stop`, isAnswering);

  function ask(form: FormData): void {
    void sendMessage({ text: String(form.get("question")) });
  }

  return (
    <>
      {messages.map((message) => (
        <Message key={message.id} message={message} isGrowing={isAnswering && message === messages.at(-1)} />
      ))}
      {isAnswering && <p role="status">Answering…</p>}
      {isAnswering && <OutageNotice />}
      {isAnswering && hasStopFailed && <p role="alert">The answer could not be stopped. Try again.</p>}
      {error !== undefined && (
        <p role="alert">
          {/* A failed `fetch` is a `TypeError`, whose text differs between browsers. */}
          {error instanceof TypeError ? "The connection was lost." : error.message}{" "}
          {error instanceof TypeError && (
            <button type="button" onClick={() => resumeStream()}>
              Reconnect
            </button>
          )}
        </p>
      )}
      <form action={ask}>
        <input name="question" aria-label="Question" placeholder="Ask about the weather" autoComplete="off" required />
        <button type="submit" disabled={isAnswering}>
          Send
        </button>
        <button type="button" disabled={!isAnswering} onClick={stop}>
          Stop
        </button>
      </form>
    </>
  );
}

/** The backend has the history, so it needs only the questions since the last answer. There are several after a failed request. */
function questionsOf(messages: ChatMessage[]): object {
  const sinceAnswer = messages.slice(messages.findLastIndex(({ role }) => role === "assistant") + 1);
  const questions = sinceAnswer.map(({ id, parts }) => ({ id, text: parts.find(isTextUIPart)?.text }));
  return { question: questions.at(-1), unanswered: questions.slice(0, -1) };
}
