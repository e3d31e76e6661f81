import type { StreamSettings } from "../commands/command.ts";

/** The settings of the empty stream that a notice is (`../log/notices.ts`). */
export const NOTICE_SETTINGS: StreamSettings = { contentType: "application/json", ttlSeconds: null, expiresAtMs: null };
