/**
 * A client of the cluster, as actors use it: the network between it and a node delays requests and
 * answers and loses some, and a node that dies takes the requests it holds with it.
 *
 * With several nodes a request enters at any of them and follows what that one's router says: it is served there, or
 * sent on to the owner's address; where nobody serves the stream now, it is tried again a little later.
 */
import { type ErrorCode, isPicoError, PicoError } from "../../../src/lib/errors.ts";
import type { RegistrationName } from "../../../src/lib/identity/registration.ts";
import type { Route, Router } from "../../../src/ownership/router.ts";
import type { MaybePromise, StreamService } from "../../../src/streams/stream-service.ts";
import type { ServedAnswer } from "../checkers/ownership-checker.ts";
import type { Prng } from "../world/prng.ts";
import type { SimProcess } from "../world/process.ts";
import type { World } from "../world/world.ts";

/** A node that takes requests now. */
export interface Serving {
  readonly process: SimProcess;
  readonly service: StreamService;
  readonly built: { readonly router: Router | null; readonly registration: RegistrationName | null };
}

/** How clients come in. Null: nobody is there. */
export interface Entrance {
  /** How often a client asks where nobody takes its request. */
  readonly triesMax: number;
  /** A node to begin with. */
  enter(subject: Subject): Serving | null;
  /** The node that advertises the address. */
  at(address: string): Serving | null;
  /** This process has answered for the stream. */
  noteServed(name: string, process: SimProcess): void;
}

export type Answer<T> =
  | { readonly kind: "value"; readonly value: T }
  | { readonly kind: "refused"; readonly error: PicoError }
  /** Nobody was there to take it: nothing happened. */
  | { readonly kind: "unreachable" }
  /** It was sent, and nothing was heard: it may have happened, or may yet. */
  | { readonly kind: "lost" };

/** What a request is about: a stream, and whatever helps to find the request in a trace. */
export interface Subject {
  readonly name: string;
  readonly detail: string;
  /** Goes to the node that answered for the stream last, as what belongs to a connection does, and is not sent on. */
  readonly staysThere?: boolean;
  /** A fork is made where its source is. */
  readonly sourceName?: string | null;
}

/** Codes that only a broken server, or damaged data, which no run has, can cause. */
const IMPOSSIBLE: ReadonlySet<ErrorCode> = new Set(["internal", "corrupt", "incompatible", "settings", "locked"]);

/** Whether a server that works, and whose data is whole, may answer with this. */
export function isRefusal(error: unknown): error is PicoError {
  return isPicoError(error) && !IMPOSSIBLE.has(error.code);
}

/** As the clients of the product follow. */
const HOPS_MAX = 5;
/** Mean pause before a request that nobody took is sent again. */
const RETRY_MS = 400;

interface Request<T> {
  readonly what: string;
  readonly subject: Subject;
  readonly operate: (service: StreamService) => MaybePromise<T>;
  readonly end: (answer: Answer<T>) => void;
  readonly isEnded: () => boolean;
  hops: number;
  tries: number;
}

export class Client {
  readonly #prng: Prng;
  /** Mean of one way, in true milliseconds. */
  readonly #delayMs: number;
  readonly #loseChance: number;

  constructor(
    private readonly world: World,
    private readonly entrance: Entrance,
    /** Told of each answer that is no refusal, as it leaves a registered node. */
    private readonly onServed: (answer: ServedAnswer) => void,
  ) {
    this.#prng = world.prng.branch("client");
    this.#delayMs = this.#prng.magnitude(0.1, 20);
    this.#loseChance = this.#prng.chance(0.5) ? 0 : this.#prng.magnitude(0.001, 0.05);
  }

  /**
   * Sends one request about the stream `name`. `patienceMs`: how long the client waits for the answer,
   * in true time; the request may take effect later than that.
   */
  ask<T>(what: string, subject: Subject, operate: (service: StreamService) => MaybePromise<T>, patienceMs = 30_000): Promise<Answer<T>> {
    const { name, detail } = subject;
    const { world } = this;
    world.trace.count(`operation ${what}`);
    return new Promise((resolve) => {
      let isEnded = false;
      const end = (answer: Answer<T>): void => {
        if (isEnded) return;
        isEnded = true;
        world.trace.note(`client ${what} ${name}${detail} ${describe(answer)}`);
        patience.cancel();
        resolve(answer);
      };
      const patience = world.scheduler.schedule(patienceMs, `client gives up ${what} ${name}`, () => end({ kind: "lost" }));
      this.#send({ what, subject, operate, end, isEnded: () => isEnded, hops: 0, tries: 0 }, () => this.entrance.enter(subject));
    });
  }

  #send<T>(request: Request<T>, find: () => Serving | null): void {
    const { what, subject, isEnded } = request;
    this.world.scheduler.schedule(this.#oneWayMs(), `client ${what} ${subject.name}${subject.detail} arrives`, () => {
      // A client that gave up follows nobody; what it sent at first is on its way all the same.
      if (request.hops + request.tries > 0 && isEnded()) return;
      const serving = find();
      if (serving === null) this.#tryAgain(request);
      else this.#serve(serving, request);
    });
  }

  /** Nobody took it, so nothing was done. */
  #tryAgain<T>(request: Request<T>): void {
    const { what, subject, end, isEnded } = request;
    request.tries += 1;
    request.hops = 0;
    // What belongs to a connection ends with it; the client begins again from what it asked before.
    if (subject.staysThere === true || request.tries >= this.entrance.triesMax) {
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
      if (process.isDead || world.breakers.pass(process, label, "request")) return;
      if (world.faultsOn && this.#prng.chance(this.#loseChance)) {
        world.trace.count("fault client answer lost");
        return;
      }
      // It is on its way now, whatever becomes of the process.
      unlisten();
      world.scheduler.schedule(this.#oneWayMs(), `${label} answered`, then);
      world.breakers.pass(process, label, "effect");
    };
    const reply = (answer: Answer<T>): void => {
      const by = built.registration;
      if (answer.kind === "value") this.entrance.noteServed(subject.name, process);
      // A wait that saw records or the end tells what holds for ever, whoever owns the stream by now; only that nothing came may be untrue.
      const tells = answer.kind === "value" && (what !== "wait" || answer.value === "timeout");
      if (tells && by !== null && !process.isDead) this.onServed({ by, what, name: subject.name, arrivedMs });
      leave(() => end(answer));
    };
    process.deliver(() => {
      if (built.router === null || subject.name === "" || subject.staysThere === true) this.#operate(serving, request, reply);
      else this.#follow(serving, request, built.router, reply, leave);
    });
  }

  #operate<T>({ service, process }: Serving, { what, operate }: Request<T>, reply: (answer: Answer<T>) => void): void {
    let result: MaybePromise<T>;
    try {
      result = operate(service);
    } catch (error) {
      result = Promise.reject(error);
    }
    Promise.resolve(result).then(
      (value) => {
        if (!process.isDead) reply({ kind: "value", value });
      },
      (error: unknown) => {
        if (!process.isDead) reply({ kind: "refused", error: this.#refusal(what, error) });
      },
    );
  }

  /** As the edge of the product does: first by what the router knows, once more where the streams find out that another node owns it. */
  #follow<T>(
    serving: Serving,
    request: Request<T>,
    router: Router,
    reply: (answer: Answer<T>) => void,
    leave: (then: () => void) => void,
  ): void {
    const { name, sourceName } = request.subject;
    const goElsewhere = (route: Route): void => {
      if (route.kind === "unavailable") {
        this.world.trace.count("route unavailable");
        leave(() => this.#tryAgain(request));
      } else {
        // Where a node forwards (`--routing proxy`), it asks the owner itself here, and streams its answer back.
        leave(() => this.#redirected(request, route));
      }
    };
    const operate = (): void => {
      this.#operate(serving, request, (answer) => {
        const again = answer.kind === "refused" ? answer.error.details.ownedElsewhere : null;
        if (typeof again !== "string") reply(answer);
        else this.#whenRouted(router, again, (route) => (route.kind === "here" ? reply(answer) : goElsewhere(route)));
      });
    };
    this.#whenRouted(router, name, (route) => {
      if (route.kind !== "here") goElsewhere(route);
      else if (sourceName === null || sourceName === undefined) operate();
      else {
        // A fork is made where its source is, unless its name is taken here.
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

  #refusal(what: string, error: unknown): PicoError {
    if (isRefusal(error)) return error;
    this.world.record(error);
    return new PicoError("internal", `${what} broke`, {}, error);
  }

  #oneWayMs(): number {
    return this.#prng.around(this.world.faultsOn ? this.#delayMs : 0.1);
  }
}

function describe<T>(answer: Answer<T>): string {
  return answer.kind === "refused" ? `refused ${answer.error.code}` : answer.kind;
}
