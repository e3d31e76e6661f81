/** `UserDrafts` that last for the tab. They are in session storage only while the tab shows another document or reloads. */
import { UserDrafts } from "./user-drafts.js";

/** Only the values that pass `isKept` outlast this page. */
export function openStoredDrafts(storageKey, isKept = () => true) {
  const drafts = new UserDrafts(takeStored(storageKey));
  addEventListener("pagehide", () => store(storageKey, drafts, isKept));
  return drafts;
}

function takeStored(storageKey) {
  try {
    const text = sessionStorage.getItem(storageKey);
    sessionStorage.removeItem(storageKey);
    return JSON.parse(text) ?? {};
  } catch {
    return {};
  }
}

function store(storageKey, drafts, isKept) {
  const entries = [...drafts].filter(([, value]) => isKept(value));
  // The browser may keep this page alive for Back, and then reloads it.
  drafts.clear();
  try {
    if (entries.length > 0) sessionStorage.setItem(storageKey, JSON.stringify({ owner: drafts.owner, entries }));
  } catch {
    // Storage is blocked or full, so the drafts last only as long as this page.
  }
}
