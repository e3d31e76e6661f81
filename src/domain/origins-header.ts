/** Lists the jobs of which a record is a copy (`copy-origins.ts`). The client needs only its name. */
export const ORIGINS_HEADER = "pico-origins";
