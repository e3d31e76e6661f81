/** The times on which a run, its readers and its stoppers agree, although they may be in different processes. */

/** A living run appends at least this often. */
export const ALIVE_MS = 1000;
/** A run that has appended nothing for this long is taken for dead. */
export const DEAD_MS = 12 * ALIVE_MS;
/** How long a source is waited for after a stop or a timeout, so that it can save what it has. */
export const SOURCE_END_MS_MAX = 5000;
/** A chat's source is cancelled this long after its abort. That leaves it as long again to save, before the wait above is over. */
export const CANCEL_AFTER_MS = (SOURCE_END_MS_MAX - ALIVE_MS) / 2;
/** The AI SDK's guides do not await the call that saves a chat. So a chat's source counts as running for this long after its end. */
export const UNAWAITED_SAVE_MS = 500;
/** A finished run is replayed for this long. A page may load its history just before the answer is saved, and resume just after. */
export const REPLAY_MS = 10_000;
