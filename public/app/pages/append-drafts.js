/** What the user has typed into the Append tab of each stream, and not sent. */
import { openStoredDrafts } from "../auth/stored-drafts.js";

const STORAGE_KEY = "pico-append-drafts";
const EMPTY_DRAFT = { mode: "one", body: "", key: "", headers: "" };

const drafts = openStoredDrafts(STORAGE_KEY, ({ body, key, headers }) => body + key + headers !== "");

/** Returns the stream's `{ mode, body, key, headers }`. Changes to it are kept. */
export function draftOf(name) {
  if (!drafts.has(name)) drafts.set(name, { ...EMPTY_DRAFT });
  return drafts.get(name);
}
