/** Builds files on a worker thread, so that encoding never delays a request. The thread exists only while it is used. */

import { workerUrl } from "../../../io/entry-points.ts";
import type { Clock, Timer } from "../../../lib/clock.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { LookUpSchemas, RecordPart, SchemaId, SchemaSources } from "../../schemas/schema.ts";
import type { AddedPage, AddedRows, BatchPage, FileEnd, FileOptions, OpenFileBuilder } from "./file-builder.ts";
import type { RowGroup } from "./parquet-input.ts";

const IDLE_MS = 10_000;

export interface BuilderRequest {
  readonly fileId: number;
  readonly call:
    | { readonly method: "open"; readonly options: FileOptions }
    | { readonly method: "add"; readonly page: BatchPage }
    | { readonly method: "addRowGroup"; readonly group: RowGroup; readonly bytes: Uint8Array }
    | { readonly method: "finish" };
}

export type BuilderResponse = { readonly fileId: number } & ({ readonly value: unknown } | { readonly problem: string });

/** During a call, the thread asks for the schemas that it needs. It gets no reply if the lookup fails, because the call then fails. */
export interface SchemasRequest {
  readonly fileId: number;
  readonly schemaIds: readonly SchemaId[];
  readonly part: RecordPart;
}

export interface SchemasReply {
  readonly fileId: number;
  readonly sources: SchemaSources;
}

export class BuilderThread {
  #worker: Worker | null = null;
  /** By file. Each has at most one call at a time. */
  readonly #calls = new Map<number, PromiseWithResolvers<unknown>>();
  #lastFileId = 0;
  /** By open file. */
  readonly #lookUps = new Map<number, LookUpSchemas>();
  #idleTimer: Timer | null = null;

  constructor(private readonly clock: Clock) {}

  /** The builder's calls reject with `internal` if the encoder or the thread fails. */
  readonly open: OpenFileBuilder = async (options, lookUp) => {
    const fileId = ++this.#lastFileId;
    this.#idleTimer?.cancel();
    this.#lookUps.set(fileId, lookUp);
    const close = (): void => {
      this.#worker?.postMessage({ closedId: fileId });
      this.#lookUps.delete(fileId);
      if (this.#lookUps.size === 0 && this.#worker !== null) this.#idleTimer = this.clock.schedule(IDLE_MS, () => this.stop());
    };
    await this.#call({ fileId, call: { method: "open", options } }).catch((error: unknown) => {
      close();
      throw error;
    });
    return {
      add: (page) => this.#call({ fileId, call: { method: "add", page } }, [page.bytes.buffer]) as Promise<AddedPage>,
      addRowGroup: (group, given) => {
        const bytes = given.length === given.buffer.byteLength ? given : new Uint8Array(given);
        return this.#call({ fileId, call: { method: "addRowGroup", group, bytes } }, [bytes.buffer as ArrayBuffer]) as Promise<AddedRows>;
      },
      finish: () => this.#call({ fileId, call: { method: "finish" } }) as Promise<FileEnd>,
      close,
    };
  };

  /** Fails the calls in progress. The next call starts a new thread. */
  stop(reason = "the thread was stopped"): void {
    this.#idleTimer?.cancel();
    const worker = this.#worker;
    this.#worker = null;
    worker?.terminate();
    for (const fileId of [...this.#calls.keys()]) this.#settle({ fileId, problem: reason });
  }

  #call(request: BuilderRequest, transferred: ArrayBuffer[] = []): Promise<unknown> {
    const call = Promise.withResolvers<unknown>();
    this.#calls.set(request.fileId, call);
    this.#worker ??= this.#start();
    this.#worker.postMessage(request, transferred);
    return call.promise;
  }

  #start(): Worker {
    // `smol` makes the thread collect its garbage sooner.
    const worker = new Worker(workerUrl("fileBuilder"), { smol: true });
    const onExit = (reason: string): void => {
      if (this.#worker === worker) this.stop(reason);
    };
    worker.onmessage = ({ data }: MessageEvent<BuilderResponse | SchemasRequest>) =>
      "schemaIds" in data ? this.#lookUp(data) : this.#settle(data);
    worker.onerror = ({ message }) => onExit(message);
    worker.addEventListener("close", () => onExit("the thread ended"));
    return worker;
  }

  async #lookUp({ fileId, schemaIds, part }: SchemasRequest): Promise<void> {
    try {
      const sources = await this.#lookUps.get(fileId)?.(schemaIds, part);
      if (sources !== undefined) this.#worker?.postMessage({ fileId, sources } satisfies SchemasReply);
    } catch (error) {
      this.#calls.get(fileId)?.reject(error);
      this.#calls.delete(fileId);
    }
  }

  #settle(response: BuilderResponse): void {
    const call = this.#calls.get(response.fileId);
    this.#calls.delete(response.fileId);
    if ("value" in response) call?.resolve(response.value);
    else call?.reject(new PicoError("internal", `failed to encode a file: ${response.problem}`));
  }
}
