/**
 * Limits long-lived connections across tabs. Over HTTP/1.1 all tabs share six connections per host, so too many event streams
 * would block every tab. Web Locks allow at most three; other live tails poll. If Web Locks are unavailable (the page was loaded
 * neither from this machine nor over TLS), all of them poll.
 */
const SLOTS = ["pico-live-1", "pico-live-2", "pico-live-3"];

/** Returns a function that releases the slot, or null if no slot is free. */
export async function takeLiveSlot() {
  if (navigator.locks === undefined) return null;
  for (const slot of SLOTS) {
    const release = await tryLock(slot);
    if (release !== null) return release;
  }
  return null;
}

function tryLock(slot) {
  return new Promise((resolve) => {
    const held = navigator.locks.request(slot, { ifAvailable: true }, (lock) => {
      if (lock === null) return resolve(null);
      return new Promise((release) => resolve(release));
    });
    held.catch(() => resolve(null));
  });
}
