/** What the actors that concern files share. */
import type { FileChecker } from "../../checkers/file-checker.ts";
import type { Client } from "../../clients/client.ts";
import type { Stage } from "../../clients/stage.ts";
import type { FileOptions } from "../../scenario/file-options.ts";

export interface FileStage {
  readonly stage: Stage;
  readonly client: Client;
  readonly options: FileOptions;
  readonly checker: FileChecker;
  /** The streams and topics that may get files. Never empty, but they need not exist. */
  readonly names: () => readonly string[];
}
