/**
 * The client that actors use. Its network delays requests and responses and loses some responses, and requests are lost when
 * the node that holds them dies.
 *
 * In a cluster, a request goes to any node, whose router either serves it or redirects it to the owner. If no node serves the
 * stream at the moment, the client retries after a short delay.
 */

import type { SharedAppend } from "../../../src/api/http/pipeline/shared-append.ts";
import type { RegistrationName } from "../../../src/domain/identity/registration.ts";
import type { MaybePromise } from "../../../src/lib/async/maybe-promise.ts";
import { type ErrorCode, isPicoError, PicoError } from "../../../src/lib/errors.ts";
import type { FileService } from "../../../src/services/export/file-service.ts";
import type { GroupService } from "../../../src/services/groups/core/group-service.ts";
import type { PeerChannel } from "../../../src/services/ownership/peer-channel.ts";
import type { Route, Router } from "../../../src/services/ownership/router.ts";
import type { PayloadService } from "../../../src/services/payloads/payload-service.ts";
import type { QueueService } from "../../../src/services/queues/definitions/queue-service.ts";
import type { CommittedService, StreamService } from "../../../src/services/streams/stream-service.ts";
import type { SubscriptionService } from "../../../src/services/subscriptions/subscription-service.ts";
import type { TopicService } from "../../../src/services/topics/topic-service.ts";
import type { ServedResponse } from "../checkers/ownership-checker.ts";
import type { ErasureCalls } from "../cluster/erasure-calls.ts";
import type { ProducePipelined } from "../cluster/kafka-connection.ts";
import type { TransactionCalls } from "../cluster/kafka-transactions.ts";
import type { Prng } from "../world/prng.ts";
import type { SimProcess } from "../world/process.ts";
import type { World } from "../world/world.ts";

/** A node that currently accepts requests. */
export interface Serving {
  readonly process: SimProcess;
  readonly service: StreamService;
  readonly topics: TopicService;
  readonly groups: GroupService;
  readonly queues: QueueService;
  readonly subscriptions: SubscriptionService;
  readonly payloads: PayloadService;
  readonly files: FileService;
  readonly peers: PeerChannel;
  readonly built: {
    readonly router: Router | null;
    readonly registration: RegistrationName | null;
    readonly sharedAppend: SharedAppend | null;
    readonly produce: ProducePipelined | null;
    readonly transactions: TransactionCalls | null;
    readonly committed: CommittedService | null;
    readonly erasureCalls: ErasureCalls | null;
  };
}

/** How clients reach the cluster. The methods return null if the node is down. */
export interface Entrance {
  /** The maximum number of attempts if no node accepts a request. */
  readonly triesMax: number;
  /** Picks the first node to try. */
  enter(subject: Subject): Serving | null;
  /** The node that advertises the address. */
  at(address: string): Serving | null;
  /** Records that this process has served the stream. */
  noteServed(name: string, process: SimProcess): void;
}

export type ClientResponse<T> =
  | { readonly kind: "value"; readonly value: T }
  | { readonly kind: "rejected"; readonly error: PicoError }
  /** No node accepted the request, so it had no effect. */
  | { readonly kind: "unreachable" }
  /** The request was sent but got no response. It may have taken effect, or may still. */
  | { readonly kind: "lost" };

/** The stream that a request is about, with details that identify the request in a trace. */
export interface Subject {
  readonly name: string;
  readonly detail: string;
  /** Send the request to the node that last served the stream and do not redirect it, as on an open connection. */
  readonly isSticky?: boolean;
  /** Any node serves the request itself, as for a whole topic. */
  readonly isUnrouted?: boolean;
  /** The node to try first, after a redirect. */
  readonly address?: string;
  /** For a request to many streams: those that the node has served, by the time of its response. @default only `name` */
  readonly servedNames?: ReadonlySet<string>;
  /** A fork is created on the node that owns its source. */
  readonly sourceName?: string | null;
}

/** Codes that indicate a server bug or corrupt data. The simulator never corrupts data. */
const IMPOSSIBLE: ReadonlySet<ErrorCode> = new Set(["internal", "corrupt", "incompatible", "settings", "locked"]);

/** Whether a correct server with intact data may return this error. */
export function isRejection(error: unknown): error is PicoError {
  return isPicoError(error) && !IMPOSSIBLE.has(error.code);
}

/** The same redirect limit as the real client. */
const HOPS_MAX = 5;
/** Mean delay before retrying a request that no node accepted. */
const RETRY_MS = 400;

interface Request<T> {
  readonly what: string;
  readonly subject: Subject;
  readonly operate: (service: StreamService, topics: TopicService, serving: Serving) => MaybePromise<T>;
  readonly end: (response: ClientResponse<T>) => void;
  readonly isEnded: () => boolean;
  hops: number;
  tries: number;
}

export class Client {
  readonly #prng: Prng;
  /** Mean one-way latency, in true milliseconds. */
  readonly #delayMs: number;
  readonly #loseChance: number;

  constructor(
    private readonly world: World,
    private readonly entrance: Entrance,
    /** Called for each successful response as it leaves a registered node. */
    private readonly onServed: (response: ServedResponse) => void,
  ) {
    this.#prng = world.prng.branch("client");
    this.#delayMs = this.#prng.magnitude(0.1, 20);
    this.#loseChance = this.#prng.chance(0.5) ? 0 : this.#prng.magnitude(0.001, 0.05);
  }

  /** Sends one request. The client waits `timeoutMs` of true time for the response, but the request may take effect later. */
  ask<T>(
    what: string,
    subject: Subject,
    operate: (service: StreamService, topics: TopicService, serving: Serving) => MaybePromise<T>,
    timeoutMs = 30_000,
  ): Promise<ClientResponse<T>> {
    const { name, detail, address } = subject;
    const { world } = this;
    world.trace.count(`operation ${what}`);
    return new Promise((resolve) => {
      let isEnded = false;
      const end = (response: ClientResponse<T>): void => {
        if (isEnded) return;
        isEnded = true;
        world.trace.note(`client ${what} ${name}${detail} ${describe(response)}`);
        timeout.cancel();
        resolve(response);
      };
      const timeout = world.scheduler.schedule(timeoutMs, `client times out on ${what} ${name}`, () => end({ kind: "lost" }));
      const find = () => (address === undefined ? this.entrance.enter(subject) : this.entrance.at(address));
      this.#send({ what, subject, operate, end, isEnded: () => isEnded, hops: 0, tries: 0 }, find);
    });
  }

  #send<T>(request: Request<T>, find: () => Serving | null): void {
    const { what, subject, isEnded } = request;
    this.world.scheduler.schedule(this.#oneWayMs(), `client ${what} ${subject.name}${subject.detail} arrives`, () => {
      // After a timeout the client neither retries nor follows redirects, but its first attempt is still delivered.
      if (request.hops + request.tries > 0 && isEnded()) return;
      const serving = find();
      if (serving === null) this.#tryAgain(request);
      else this.#serve(serving, request);
    });
  }

  /** Retries a request that no node accepted, and that therefore had no effect. */
  #tryAgain<T>(request: Request<T>): void {
    const { what, subject, end, isEnded } = request;
    request.tries += 1;
    request.hops = 0;
    // A request that is tied to a connection fails with it, and the actor starts over.
    if (subject.isSticky === true || request.tries >= this.entrance.triesMax) {
      end({ kind: "unreachable" });
      return;
    }
    this.world.scheduler.schedule(this.#prng.around(RETRY_MS), `client ${what} ${subject.name} tries again`, () => {
      if (!isEnded()) this.#send(request, () => this.entrance.enter(subject));
    });
  }

  #serve<T>(serving: Serving, request: Request<T>): void {
    const { process, built } = serving;
    const { what, subject, end } = request;
    const { world } = this;
    const arrivedMs = world.nowMs;
    const unlisten = process.onDeath(() => world.scheduler.schedule(this.#oneWayMs(), `client ${what} reset`, () => end({ kind: "lost" })));
    const label = `${process.name} client ${what}`;
    const leave = (then: () => void): void => {
      if (process.isDead || world.breakpoints.pass(process, label, "request")) return;
      if (world.faultsOn && this.#prng.chance(this.#loseChance)) {
        world.trace.count("fault client response lost");
        return;
      }
      // The response has left, so the death of the process no longer affects it.
      unlisten();
      world.scheduler.schedule(this.#oneWayMs(), `${label} responded`, then);
      world.breakpoints.pass(process, label, "effect");
    };
    const reply = (response: ClientResponse<T>): void => {
      const by = built.registration;
      // A wait that saw records or a close is correct regardless of the current owner. Only a timeout can be stale.
      const needsOwnership = response.kind === "value" && (what !== "wait" || response.value === "timeout");
      for (const name of subject.servedNames ?? [subject.name]) {
        if (response.kind === "value") this.entrance.noteServed(name, process);
        if (needsOwnership && by !== null && !process.isDead) this.onServed({ by, what, name, arrivedMs });
      }
      leave(() => end(response));
    };
    process.deliver(() => {
      if (built.router === null || subject.name === "" || subject.isSticky === true || subject.isUnrouted === true)
        this.#operate(serving, request, reply);
      else this.#follow(serving, request, built.router, reply, leave);
    });
  }

  #operate<T>(serving: Serving, { what, operate }: Request<T>, reply: (response: ClientResponse<T>) => void): void {
    const { service, topics, process } = serving;
    let result: MaybePromise<T>;
    try {
      result = operate(service, topics, serving);
    } catch (error) {
      result = Promise.reject(error);
    }
    Promise.resolve(result).then(
      (value) => {
        if (!process.isDead) reply({ kind: "value", value });
      },
      (error: unknown) => {
        if (!process.isDead) reply({ kind: "rejected", error: this.#toRejection(what, error) });
      },
    );
  }

  /** Routes as the HTTP layer does: first by the router's view, and again if the stream service reports another owner. */
  #follow<T>(
    serving: Serving,
    request: Request<T>,
    router: Router,
    reply: (response: ClientResponse<T>) => void,
    leave: (then: () => void) => void,
  ): void {
    const { name, sourceName } = request.subject;
    const goElsewhere = (route: Route): void => {
      if (route.kind === "unavailable") {
        this.world.trace.count("route unavailable");
        leave(() => this.#tryAgain(request));
      } else {
        // With `--routing proxy`, the node would forward the request to the owner here and relay the response.
        leave(() => this.#redirected(request, route));
      }
    };
    const operate = (): void => {
      this.#operate(serving, request, (response) => {
        const again = response.kind === "rejected" ? response.error.details.ownedElsewhere : null;
        if (typeof again !== "string") reply(response);
        else this.#whenRouted(router, again, (route) => (route.kind === "here" ? reply(response) : goElsewhere(route)));
      });
    };
    this.#whenRouted(router, name, (route) => {
      if (route.kind !== "here") goElsewhere(route);
      else if (sourceName === null || sourceName === undefined) operate();
      else {
        // A fork is created on the owner of its source, unless its name already exists here.
        this.#whenRouted(router, sourceName, (source) => {
          if (source.kind === "here") operate();
          else this.#whenKnown(serving, name, (isFree) => (isFree ? goElsewhere(source) : operate()));
        });
      }
    });
  }

  #whenKnown({ process, service }: Serving, name: string, go: (isFree: boolean) => void): void {
    Promise.resolve()
      .then(() => service.head(name))
      .then(
        () => false,
        (error: unknown) => isPicoError(error, "not_found"),
      )
      .then((isFree) => {
        if (!process.isDead) go(isFree);
      })
      .catch((error: unknown) => this.world.record(error));
  }

  #whenRouted(router: Router, name: string, go: (route: Route) => void): void {
    Promise.resolve(router.route(name, "pico"))
      .then(go)
      .catch((error: unknown) => this.world.record(error));
  }

  #redirected<T>(request: Request<T>, route: Route): void {
    const { world, entrance } = this;
    world.trace.count("redirect");
    request.hops += 1;
    if (request.isEnded()) return;
    if (!("address" in route) || request.hops > HOPS_MAX) {
      world.trace.count("redirect too often");
      this.#tryAgain(request);
      return;
    }
    this.#send(request, () => entrance.at(route.address));
  }

  #toRejection(what: string, error: unknown): PicoError {
    if (isRejection(error)) return error;
    this.world.record(error);
    return new PicoError("internal", `${what} failed unexpectedly`, {}, error);
  }

  #oneWayMs(): number {
    return this.#prng.around(this.world.faultsOn ? this.#delayMs : 0.1);
  }
}

function describe<T>(response: ClientResponse<T>): string {
  return response.kind === "rejected" ? `rejected ${response.error.code}` : response.kind;
}
