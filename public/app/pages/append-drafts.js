/**
 * What the user has typed into the Append tab of each stream, and not sent. It is in session storage only while the tab shows another
 * document or reloads.
 */
import { UserDrafts } from "../auth/user-drafts.js";

const STORAGE_KEY = "pico-append-drafts";
const EMPTY_DRAFT = { mode: "one", body: "", key: "", headers: "" };

const drafts = new UserDrafts(takeStored());

addEventListener("pagehide", store);

/** Returns the stream's `{ mode, body, key, headers }`. Changes to it are kept. */
export function draftOf(name) {
  if (!drafts.has(name)) drafts.set(name, { ...EMPTY_DRAFT });
  return drafts.get(name);
}

function takeStored() {
  try {
    const text = sessionStorage.getItem(STORAGE_KEY);
    sessionStorage.removeItem(STORAGE_KEY);
    return JSON.parse(text) ?? {};
  } catch {
    return {};
  }
}

function store() {
  const typed = [...drafts].filter(([, { body, key, headers }]) => body + key + headers !== "");
  // The browser may keep this page alive for Back, and then reloads it.
  drafts.clear();
  try {
    if (typed.length > 0) sessionStorage.setItem(STORAGE_KEY, JSON.stringify({ owner: drafts.owner, entries: typed }));
  } catch {
    // Storage is blocked or full, so the drafts last only as long as this page.
  }
}
