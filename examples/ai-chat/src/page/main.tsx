/** Loads the history of the chat that the address names, and then shows the chat. */
import { createRoot } from "react-dom/client";
import type { ChatMessage } from "../history";
import { Chat } from "./chat";
import { OutageNotice } from "./outage-notice";

const [, route, chatId] = location.pathname.split("/");
const root = createRoot(document.querySelector("main") as HTMLElement);

root.render(
  <>
    <p role="status">Loading…</p>
    <OutageNotice />
  </>,
);
try {
  const response = await fetch(`/api/messages/${chatId}`);
  if (!response.ok) throw new Error(await response.text());
  const history: ChatMessage[] = await response.json();
  root.render(<Chat api={`/api/${route}`} chatId={chatId} history={history} />);
} catch (error) {
  root.render(<p role="alert">The chat cannot be loaded. {(error as Error).message}</p>);
}
