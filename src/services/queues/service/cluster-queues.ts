/** Calls the coordinator of any queue, on this node or another. */
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { defineOwnerCall, type OwnerCall } from "../../cluster/owner-calls.ts";
import { SourceReader } from "../../cluster/source-reader.ts";
import { StreamWriter, type StreamWriterDeps } from "../../cluster/stream-writer.ts";
import type { Dispatcher } from "../../topics/segments/dispatcher.ts";
import type { Coordinator } from "../coordinator/coordinator.ts";
import { CoordinatorTable, type CoordinatorTableDeps } from "../coordinator/coordinator-table.ts";

export type ClusterQueuesDeps = Omit<CoordinatorTableDeps, "reader" | "writer" | "floorsOf"> &
  StreamWriterDeps & { readonly topics: { readonly dispatcher: Pick<Dispatcher, "send"> } };

export type Method =
  | "info"
  | "adoptSource"
  | "ownedStreams"
  | "update"
  | "describe"
  | "settle"
  | "receive"
  | "purge"
  | "redrive"
  | "deadLetters"
  | "floors";
/** The signal of a receive is not among the arguments. */
export type ArgumentsOf<Name extends Method> = Name extends "receive" ? [Parameters<Coordinator[Name]>[0]] : Parameters<Coordinator[Name]>;
export type ResultOf<Name extends Method> = Awaited<ReturnType<Coordinator[Name]>>;

interface Invocation {
  readonly method: Method;
  readonly values: readonly unknown[];
}

export class ClusterQueues {
  readonly reader: SourceReader;
  readonly writer: StreamWriter;
  readonly #invoke: OwnerCall<Invocation, unknown>;

  constructor(deps: ClusterQueuesDeps) {
    this.reader = new SourceReader(deps.metadata.view, deps.topics.dispatcher);
    this.writer = new StreamWriter(deps);
    const floorsOf = async (queueId: number) => (await this.call(queueId, "floors", []))?.result ?? null;
    const table = new CoordinatorTable({ ...deps, reader: this.reader, writer: this.writer, floorsOf });
    this.#invoke = defineOwnerCall(deps, "queue", async (entry: StreamEntry, { method, values }: Invocation, signal) => {
      const coordinator = await table.get(entry);
      return Reflect.apply(coordinator[method], coordinator, [...values, signal]);
    });
  }

  /** Resolves with null if the queue is gone. */
  call<Name extends Method>(
    queueId: number,
    method: Name,
    values: ArgumentsOf<Name>,
    signal?: AbortSignal,
  ): Promise<{ readonly result: ResultOf<Name> } | null> {
    return this.#invoke(queueId, { method, values }, signal) as Promise<{ readonly result: ResultOf<Name> } | null>;
  }
}
