/**
 * The operations on the export of streams and topics as files. Any node serves them. They throw `not_found` for an unknown name, and
 * `unavailable` while a node of an older version is live.
 */

import type { ObjectStore } from "../../io/storage/object-store.ts";
import type { FileFormat, FilesChange } from "../../metadata/commands/file-commands.ts";
import type { ListenerKind } from "../ownership/router.ts";

/** Where the files go. It follows the contract of `ObjectStore`, but its keys may also contain `=` and `~`. */
export type FileStore = Pick<ObjectStore, "description" | "createStreamed" | "size">;

export interface FilesStatus {
  readonly format: FileFormat;
  readonly intervalMs: number;
  /** The URL of the stream's directory. */
  readonly location: string;
  /** Leaves out those of segments that have been removed. */
  readonly fileCount: number;
  /** The records that are not in a file yet. Null if an owner does not respond. */
  readonly lagRecords: number | null;
  /** Why the export is failing, or null if it is not. */
  readonly error: string | null;
  /** Present while the stream has the default content type, with which queries do not see the bodies as JSON or text. */
  readonly warning?: string;
}

export interface FileService {
  /** Throws `unavailable` if an export cannot be turned on now. */
  checkAvailable(): void;
  /** Turns the export on, unless it already has this format. Throws `conflict` if it has another. */
  enable(name: string, format: FileFormat): Promise<void>;
  configure(name: string, change: FilesChange): Promise<void>;
  /** Resolves once every record that was acknowledged before the call is in a file. Throws `conflict` if the export is off. */
  flush(name: string, signal: AbortSignal): Promise<void>;
  /** Uses this node's view as it is. Returns null if the export is off or the name is unknown. */
  status(name: string, listener: ListenerKind): Promise<FilesStatus | null>;
}
