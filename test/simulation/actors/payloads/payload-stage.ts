/** What the actors of payloads share. */
import type { PayloadChecker } from "../../checkers/payload-checker.ts";
import type { Client } from "../../clients/client.ts";
import type { Stage } from "../../clients/stage.ts";
import type { PayloadOptions } from "../../scenario/payload-options.ts";

/** A stream whose creation was acknowledged. Names are never reused. */
export interface PayloadStream {
  readonly name: string;
  readonly streamId: number;
  /** The highest acknowledged tail. */
  tail: number;
}

export interface PayloadStage {
  readonly stage: Stage;
  readonly client: Client;
  readonly options: PayloadOptions;
  readonly checker: PayloadChecker;
  /** The streams that no client has tried to delete. */
  readonly streams: PayloadStream[];
  /** The keys of the payloads whose tickets were sent in an append. */
  readonly sentKeys: Set<string>;
}
