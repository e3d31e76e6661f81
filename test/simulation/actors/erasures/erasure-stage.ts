/** What the actors of a run with erasures share. */
import type { MaybePromise } from "../../../../src/lib/async/maybe-promise.ts";
import { unavailable } from "../../../../src/lib/errors.ts";
import type { StreamEntry } from "../../../../src/metadata/state/entries.ts";
import { streamsOf } from "../../../../src/services/cluster/units.ts";
import type { ErasedBytesChecker } from "../../checkers/erased-bytes-checker.ts";
import type { ErasedReadChecker } from "../../checkers/erased-read-checker.ts";
import type { ErasedTableChecker } from "../../checkers/erased-table-checker.ts";
import type { LogChecker } from "../../checkers/log-checker.ts";
import type { Client, ClientResponse, Serving } from "../../clients/client.ts";
import { Actor, type Stage } from "../../clients/stage.ts";
import type { Cluster } from "../../cluster/cluster.ts";
import type { ErasureCalls } from "../../cluster/erasure-calls.ts";
import type { ErasureModel } from "../../model/erasures/erasure-model.ts";
import type { ErasureOptions } from "../../scenario/erasure-options.ts";

export interface ErasureActorDeps {
  readonly stage: Stage;
  readonly cluster: Cluster;
  readonly client: Client;
  readonly log: LogChecker;
  readonly options: { readonly thinkMs: number };
}

export interface ErasureStage extends ErasureActorDeps {
  readonly options: ErasureOptions;
  readonly model: ErasureModel;
  readonly reads: ErasedReadChecker;
  readonly tables: ErasedTableChecker;
  readonly bytes: ErasedBytesChecker;
  /** The streams and topics that exist, each with its table or queue. */
  readonly createdNames: string[];
}

/** Reading a page that spans many small, uncached objects is slow. */
const CALM_TIMEOUT_MS = 300_000;

export abstract class ErasureActor<Shared extends ErasureActorDeps = ErasureStage> extends Actor {
  constructor(
    protected readonly shared: Shared,
    name: string,
    thinkMs = shared.options.thinkMs,
  ) {
    super(shared.stage, name, thinkMs);
  }

  protected askOwner<T>(what: string, name: string, operate: (serving: Serving) => MaybePromise<T>): Promise<ClientResponse<T>> {
    return this.shared.client.ask(what, { name, detail: "" }, (_service, _topics, serving) => operate(serving), this.#timeoutMs);
  }

  protected askAnyNode<T>(
    what: string,
    detail: string,
    operate: (serving: Serving & ErasureCalls) => MaybePromise<T>,
  ): Promise<ClientResponse<T>> {
    const serve = (serving: Serving): MaybePromise<T> => {
      const { erasureCalls } = serving.built;
      if (erasureCalls === null) throw unavailable("the node is starting");
      return operate({ ...serving, ...erasureCalls });
    };
    return this.shared.client.ask(what, { name: "", detail }, (_service, _topics, serving) => serve(serving), this.#timeoutMs);
  }

  /** The segments of a topic, or a plain stream alone. */
  protected streamsOf(name: string): readonly StreamEntry[] {
    return streamsOf(this.shared.log.state, name);
  }

  get #timeoutMs(): number | undefined {
    return this.stage.world.faultsOn ? undefined : CALM_TIMEOUT_MS;
  }
}
