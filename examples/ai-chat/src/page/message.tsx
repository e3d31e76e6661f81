import { getToolName, isToolUIPart } from "ai";
import type { ReactNode } from "react";
import type { ChatMessage } from "../history";

interface MessageProps {
  readonly message: ChatMessage;
  readonly isGrowing: boolean;
}

/** React escapes the text, so nothing from a user or the model becomes markup. */
export function Message({ message, isGrowing }: MessageProps): ReactNode {
  const isIncomplete = message.role === "assistant" && !isGrowing && !message.metadata?.isComplete;
  return (
    <article className={message.role}>
      {message.parts.map((part, index) => (
        // biome-ignore lint/suspicious/noArrayIndexKey: parts have no ids, and are added and removed only at the end
        <Part key={index} part={part} isGrowing={isGrowing} />
      ))}
      {isIncomplete && <p className="incomplete">This answer is incomplete.</p>}
    </article>
  );
}

function Part({ part, isGrowing }: { readonly part: ChatMessage["parts"][number]; readonly isGrowing: boolean }): ReactNode {
  if (part.type === "text") return <p className="text">{part.text}</p>;
  if (!isToolUIPart(part)) return null;
  let outcome = isGrowing ? "running…" : "no result";
  if (part.state === "output-available") outcome = JSON.stringify(part.output);
  if (part.state === "output-error") outcome = "failed";
  return (
    <p className="tool">
      {getToolName(part)}: {outcome}
    </p>
  );
}
