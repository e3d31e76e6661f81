/**
 * The nodes that a client knows, and the one to which its requests go (`docs/reference/clients.md`, "Going on at another node").
 *
 * - The client leaves its node only for one that has responded to a probe. So addresses that it cannot reach do no harm.
 * - An address that was learned must show the same cluster before it gets a token, and again in its responses.
 * - A URL that the user gave is trusted as it is, until the client has left it. A request that has failed over stays in its cluster.
 * - A client that knows only one address sends no probe, and sets no timer.
 */
import { CLUSTER_HEADER, NO_NODES, NODES_HEADER, type NodeList, parseNodeList } from "../../wire/node-list.ts";
import { Deadline } from "../core/async/deadline.ts";
import { type ClientSeams, HAS_ISOLATED_REQUESTS, IS_BROWSER, pause } from "../core/environment.ts";
import { type LastUse, lastUsesOf } from "./last-used.ts";
import { type OpenRequest, OpenRequests } from "./open-requests.ts";
import { PROBE_TIMEOUT_MS, probe } from "./probe.ts";
import { baseOf, isDowngrade, parseServerUrl, prefixOf } from "./server-urls.ts";

/** Probes start this far apart, in random order. If they started together, all clients would choose the nearest node. */
const PROBE_SPACING_MS = 50;
/** Failed requests wait for only this much of a check, which is slow if the other nodes are out of reach. */
const CHECK_WAIT_MS = 250;
/** A node that responds with errors is checked at most this often. */
const CHECK_INTERVAL_MS = 1000;
/** After this long without a response, a learned address may have passed to another cluster. */
const TRUST_MS = 30_000;
/** A node that has requests open is probed once it has been silent for this long, or for a second less than its failover timeout. */
const QUIET_MS_MIN = 4000;

/** How many listed URLs a client remembers, besides the given ones. That is two full lists. */
const ONCE_LISTED_MAX = 16;

const NEVER = Number.NEGATIVE_INFINITY;

/** How good a choice an address is. */
const USELESS = 0;
/** A given URL that works but shows no cluster, as a gateway may. For a client that was never served, it may also show another. */
const FALLBACK = 1;
const UNFIT = 2;
const FIT = 3;

/** `rejected` stands for the statuses 502 to 504, and `aborted` for the caller's signal. */
type Failure = "unanswered" | "rejected" | "aborted";

/** Why an address is probed: requests go there, a redirect has led there, or it may replace such a node. */
type Role = "current" | "owner" | "candidate";

interface Check {
  readonly startMs: number;
  readonly done: Promise<void>;
}

export class KnownNodes {
  readonly #given: readonly [string, ...string[]];
  readonly #seams: ClientSeams;
  /** A path may be a part of the streams' names, or a proxy's. The client cannot tell which, so it could not address another node. */
  readonly #mayLearn: boolean;
  readonly #open: OpenRequests;
  /** When each address last responded. */
  readonly #heardMs = new Map<string, number>();
  readonly #checks = new Map<string, Check>();
  readonly #lastUses: Map<string, LastUse>;
  /** The key in `#lastUses`. */
  readonly #key: string;
  #list: NodeList | null = null;
  /** The URLs of the latest list and of earlier ones, newest first. A node is not in the latest while it is down. */
  #onceListed: readonly string[] = [];
  /** Once a node has responded, the client belongs to that node's cluster. */
  #isServed = false;
  /** The client has gone back to a given URL that has not yet shown the cluster. */
  #hasReturned = false;
  /** The given URLs and the listed ones. */
  #addresses: readonly string[];
  /** The latest version of the list that any node has shown. */
  #version = NO_NODES;
  #current: string | undefined;
  /** When the latest check of the current node ended. */
  #checkedMs = NEVER;

  constructor(given: readonly [string, ...string[]], seams: ClientSeams) {
    this.#given = given;
    this.#addresses = given;
    this.#seams = seams;
    this.#lastUses = lastUsesOf(seams.fetch);
    this.#key = given.join();
    this.#mayLearn = prefixOf(new URL(given[0])) === "";
    this.#open = new OpenRequests(seams.clock, (request) => this.#checkIfQuiet(request));
  }

  /** The first is chosen late, because a Worker has no randomness in its global scope. */
  get current(): string {
    this.#current ??= this.#resume() ?? this.#anyOf(this.#given);
    return this.#current;
  }

  /** A given URL that the cluster has never named may be a balancer's, and the only one that a web page can reach. */
  get linkBase(): string {
    const { current } = this;
    if (this.#given.includes(current)) return current;
    return this.#given.find((address) => !this.#onceListed.includes(address)) ?? current;
  }

  /** True if the client would wait for its first response without knowing another node. */
  get awaitsList(): boolean {
    return this.#mayLearn && !this.#isServed && !this.#hasChoice;
  }

  /** Returns the address to which a URL belongs. */
  addressOf(url: string): string {
    return this.#addresses.find((address) => url.startsWith(`${address}/`)) ?? new URL(url).origin;
  }

  /** Returns a check to wait for if the client has yet to try one of several given URLs, or no longer trusts a learned address. */
  checkBeforeUse(signal: AbortSignal): Promise<void> | null {
    const { current } = this;
    const isUntried = this.#given.length > 1 && !this.#isServed && this.#checkedMs === NEVER;
    const isInDoubt = (isUntried || !this.#given.includes(current)) && this.#silentMs(current) >= TRUST_MS;
    return isInDoubt ? this.#waitFor(this.#check(current, isUntried), TRUST_MS, signal) : null;
  }

  /** Returns false if a remembered owner may have left the cluster. Any response of the current node confirms the list. */
  trusts(address: string): boolean {
    const { current } = this;
    if (address === current || this.#list === null || this.#silentMs(address) < TRUST_MS) return true;
    return this.#addresses.includes(address) && this.#silentMs(current) < TRUST_MS;
  }

  addHeaders(address: string, method: string, headers: Headers, isRedirected: boolean): void {
    // A node redirects a wait to itself to deliver its list. If a gateway has dropped that list, asking again would never end.
    const version = this.#list?.version ?? (isRedirected ? null : NO_NODES);
    // A web page gets the list without this header, which would cost it preflights.
    if (this.#mayLearn && !IS_BROWSER && version !== null) headers.set(NODES_HEADER, version);
    // So would this one, in a read without a token. The list in the response shows the cluster instead.
    const costsPreflight = IS_BROWSER && (method === "GET" || method === "HEAD") && !headers.has("authorization");
    const cluster = this.#expectedCluster(address);
    if (cluster !== undefined && !costsPreflight) headers.set(CLUSTER_HEADER, cluster);
  }

  /** Returns false if the response should have shown the client's cluster, and does not. */
  noteResponse(address: string, { headers }: Response): boolean {
    const list = this.#mayLearn ? parseNodeList(headers.get(NODES_HEADER)) : null;
    const shown = headers.get(CLUSTER_HEADER)?.split(" ")[0] ?? list?.cluster;
    const expected = this.#expectedCluster(address);
    if (expected !== undefined && shown !== expected && (shown !== undefined || !this.#given.includes(address))) {
      this.#heardMs.delete(address);
      return false;
    }
    if (list !== null && list.version !== this.#list?.version) this.#adopt(list);
    this.#isServed = true;
    const heardMs = this.#nowMs();
    this.#heardMs.set(address, heardMs);
    if (address === this.current) {
      if (shown !== undefined) this.#hasReturned = false;
      this.#lastUses.set(this.#key, { address, list: this.#list, onceListed: this.#onceListed, heardMs, clock: this.#seams.clock });
    }
    return true;
  }

  /** Probes an address whose response has not shown the cluster. `wasCurrent` is false for a redirect's target or a remembered owner. */
  async isStranger(address: string, wasCurrent: boolean, signal: AbortSignal): Promise<boolean> {
    return (await this.#rank(address, wasCurrent ? "current" : "owner", signal)) === USELESS;
  }

  noteHeard(address: string): void {
    this.#heardMs.set(address, this.#nowMs());
  }

  /** Gives up the request if its node freezes, until the returned function is called. */
  watch(address: string, deadline: Deadline, mayArriveLate: boolean): (() => void) | null {
    // The requests of a Worker cannot share a timer.
    if (!this.#hasChoice || HAS_ISOLATED_REQUESTS) return null;
    return this.#open.add({ address, deadline, mayArriveLate, sinceMs: this.#nowMs(), version: this.#version });
  }

  /** Call it after a request to `address` has failed. The current node may have changed once it resolves. */
  async noteFailure(address: string, failure: Failure, signal: AbortSignal): Promise<void> {
    if (address !== this.current || !this.#hasChoice) return;
    if (failure === "rejected" && this.#nowMs() - this.#checkedMs < CHECK_INTERVAL_MS) return;
    // A caller with a short timeout of its own never leaves a request open for long enough to show a frozen node.
    if (failure === "aborted" && this.#silentMs(address) < this.#quietMs) return;
    await this.#waitFor(this.#check(address), CHECK_WAIT_MS, signal);
  }

  /** Also resolves once the check has run for `durationMsMax`, or the signal aborts. */
  async #waitFor({ startMs, done }: Check, durationMsMax: number, signal: AbortSignal): Promise<void> {
    const waiting = new Deadline(this.#seams.clock, signal);
    await Promise.race([done, this.#pause(startMs + durationMsMax - this.#nowMs(), waiting.signal)]);
    waiting.end(true);
  }

  #pause(delayMs: number, signal: AbortSignal): Promise<void> {
    return pause(this.#seams.clock, delayMs, signal).catch(() => undefined);
  }

  #silentMs(address: string): number {
    return this.#nowMs() - (this.#heardMs.get(address) ?? NEVER);
  }

  get #hasChoice(): boolean {
    const { current } = this;
    const isOther = (address: string) => address !== current;
    return this.#addresses.some(isOther) || this.#onceListed.some(isOther);
  }

  get #quietMs(): number {
    return Math.max(QUIET_MS_MIN, (this.#list?.failoverTimeoutMs ?? 0) - 1000);
  }

  /** Returns undefined if any cluster may serve a request at this address. */
  #expectedCluster(address: string): string | undefined {
    return this.#hasReturned || !this.#given.includes(address) ? this.#list?.cluster : undefined;
  }

  /** Takes over what another client has learned, and returns its node. */
  #resume(): string | undefined {
    const last = this.#lastUses.get(this.#key);
    if (last?.clock !== this.#seams.clock) return undefined;
    this.#onceListed = last.onceListed;
    if (last.list !== null) this.#adopt(last.list);
    this.#heardMs.set(last.address, last.heardMs);
    return last.address;
  }

  #adopt(list: NodeList): void {
    const listed = list.urls.flatMap((text) => {
      const url = parseServerUrl(text);
      return url === null || isDowngrade(this.#given[0], url) ? [] : baseOf(url);
    });
    const onceListed = [...new Set([...listed, ...this.#onceListed])];
    this.#onceListed = onceListed.filter((address, index) => index < ONCE_LISTED_MAX || this.#given.includes(address));
    this.#list = list;
    this.#version = list.version;
    this.#addresses = [...new Set([...this.#given, ...listed])];
    for (const address of this.#heardMs.keys()) {
      if (address !== this.#current && !this.#addresses.includes(address)) this.#heardMs.delete(address);
    }
  }

  #checkIfQuiet({ address, sinceMs }: OpenRequest): void {
    const silentMs = IS_BROWSER ? this.#nowMs() - this.#checkedMs : this.#silentMs(address);
    if (Math.min(silentMs, this.#nowMs() - sinceMs) < this.#quietMs) return;
    if (IS_BROWSER) void this.#checkMembers();
    else this.#check(address);
  }

  /**
   * A web page does not see where a redirect has led, and its probe may wait behind its own polls for one of six connections. So it asks
   * whether the members have changed, and then repeats the requests that are older than the change. It asks another node only if its own
   * is silent, because the others may have private addresses, at which the browser would complain.
   */
  async #checkMembers(): Promise<void> {
    this.#checkedMs = this.#nowMs();
    const { current } = this;
    const own = await probe(this.#seams, current);
    if (own === null && this.#list === null) return this.#check(current).done;
    const others = this.#addresses.filter((address) => address !== current);
    const status = (own ?? (await probe(this.#seams, this.#anyOf(others))))?.status;
    if (!status || status.cluster !== this.#list?.cluster) return;
    this.#version = status.version;
    this.#open.giveUp(({ version, mayArriveLate }) => mayArriveLate && version !== status.version);
  }

  #check(address: string, isUntried = false): Check {
    const running = this.#checks.get(address);
    if (running !== undefined) return running;
    const isCurrent = address === this.current;
    const done = this.#leaveIfWorse(address, isUntried).finally(() => {
      this.#checks.delete(address);
      if (isCurrent) this.#checkedMs = this.#nowMs();
    });
    const check = { startMs: this.#nowMs(), done };
    // The requests of a Worker cannot share a promise.
    if (!HAS_ISOLATED_REQUESTS) this.#checks.set(address, check);
    return check;
  }

  async #leaveIfWorse(suspect: string, isUntried: boolean): Promise<void> {
    const role = suspect === this.current ? "current" : "owner";
    // A client that is starting has no reason to wait for this node rather than another.
    if (!isUntried && (await this.#rank(suspect, role)) === FIT) return;
    // The suspect gets a second chance and a head start, in case this process or its network has stalled.
    // A node that has left the list comes last. It may be back, as in a rolling restart.
    const candidates = [
      ...new Set([suspect, ...this.#shuffled(this.#addresses.filter((address) => address !== suspect)), ...this.#onceListed]),
    ];
    const decided = new AbortController();
    const ranks = await Promise.all(
      candidates.map(async (address, index) => {
        await this.#pause(index * PROBE_SPACING_MS, decided.signal);
        const rank = decided.signal.aborted ? USELESS : await this.#rank(address, index === 0 ? role : "candidate", decided.signal);
        if (rank === FIT) decided.abort();
        return rank;
      }),
    );
    const bestRank = Math.max(...ranks);
    const best = candidates[ranks.indexOf(bestRank)] ?? suspect;
    if (this.current === suspect) {
      // If nothing responds, the client does not wait at a learned address, which another cluster may get meanwhile.
      this.#current = bestRank === USELESS && !this.#given.includes(best) ? this.#anyOf(this.#given) : best;
      if (this.#current !== suspect) this.#hasReturned = this.#isServed && bestRank <= FALLBACK;
    }
    if (best !== suspect) this.#open.giveUp((request) => request.address === suspect && this.#isLost(request, ranks[0] === USELESS));
  }

  /** A request that must not arrive late waits until a node that is silent would have been fenced. An unfit node may still serve it. */
  #isLost({ sinceMs, mayArriveLate }: OpenRequest, isNodeSilent: boolean): boolean {
    const ageMs = this.#nowMs() - sinceMs;
    // In a web page, the probe may only have waited for a connection.
    if (isNodeSilent) return mayArriveLate || (!IS_BROWSER && ageMs >= this.#quietMs + PROBE_TIMEOUT_MS);
    return mayArriveLate && ageMs >= this.#quietMs;
  }

  async #rank(address: string, role: Role, signal?: AbortSignal): Promise<number> {
    const result = await probe(this.#seams, address, signal);
    if (result === null) return USELESS;
    const isGiven = this.#given.includes(address);
    // A redirect may have led to a node of 0.11.0, which shows no cluster.
    const needsNoProof = isGiven ? role !== "candidate" && !this.#hasReturned : role === "owner" && result.mayBeOldNode;
    if (!needsNoProof && this.#list !== null && result.status?.cluster !== this.#list.cluster) {
      return isGiven && result.isFit && (result.status === null || !this.#isServed) ? FALLBACK : USELESS;
    }
    this.noteHeard(address);
    return result.isFit ? FIT : UNFIT;
  }

  #anyOf(addresses: readonly string[]): string {
    return this.#shuffled(addresses)[0] ?? this.#given[0];
  }

  #shuffled(addresses: readonly string[]): string[] {
    const shuffled: string[] = [];
    for (const address of addresses) {
      shuffled.splice(shuffled.length === 0 ? 0 : Math.floor(this.#seams.random.fraction() * (shuffled.length + 1)), 0, address);
    }
    return shuffled;
  }

  #nowMs(): number {
    return this.#seams.clock.monotonicMs();
  }
}
