/**
 * One HTTP/1.1 connection to another node, one request at a time. Not by the runtime's `fetch`: that sends a request a
 * second time by itself where a kept connection turns out to be closed, an append included, and all requests of a process
 * share its few places, so that live reads would keep the object store waiting.
 *
 * - A request is sent once. Where the connection is lost, `LostConnection` says whether any of the answer had come.
 * - Bodies go through in both directions as they come: the owner is not read while the client does not take, and the
 *   client is not read while the owner does not.
 * - What has come of an answer is in memory until its client takes it, up to half a megabyte at once: what of it is larger
 *   than a share takes from the room for such (`protocol/http/response-budget.ts`), and is refused or broken off where that is used up.
 */
import net from "node:net";
import tls from "node:tls";
import type { Clock } from "../../lib/clock.ts";
import { messageOf, unavailable } from "../../lib/errors.ts";
import { KIB } from "../../lib/limits.ts";
import type { BodyPieces } from "../http/request-body.ts";
import { type AnswerRoom, type GiveBack, pacedBody } from "../http/response-budget.ts";
import { type AnswerHead, AnswerParser } from "./response-parser.ts";

/** Of an answer, what the client has not taken yet; beyond, the owner is not read. */
export const FORWARD_BUFFER_BYTES = 256 * KIB;

export interface OwnerRequest {
  /** Request line and fields with the empty line behind them, a character a byte. */
  readonly head: string;
  readonly isHead: boolean;
  readonly body: BodyPieces | null;
  /** Of the listener that the client came to. */
  readonly room: AnswerRoom;
  /** Aborts when the client has gone. */
  readonly signal: AbortSignal;
  /** The request is sent whole. */
  readonly onSent: () => void;
  /** Of an answer that began: it is complete, or never will be. */
  readonly onEnd: () => void;
}

export interface OwnerAnswer {
  readonly head: AnswerHead;
  /** Bytes where all of them came with the head, and are no more than a share. */
  readonly body: Uint8Array | ReadableStream<Uint8Array> | null;
}

/** No connection: nothing was sent. */
export class NoConnection extends Error {
  override readonly name = "NoConnection";
}

/** The connection was lost, or given up, while an answer was awaited. */
export class LostConnection extends Error {
  override readonly name = "LostConnection";

  constructor(
    message: string,
    /** Whether any of the answer had come. */
    readonly isAnswerBegun: boolean,
    /** Whether the owner may have the whole request: nothing is done for a part of one. */
    readonly isSent: boolean,
  ) {
    super(message);
  }
}

/** A request under way. */
interface Pending {
  readonly request: OwnerRequest;
  readonly parser: AnswerParser;
  readonly resolve: (answer: OwnerAnswer) => void;
  readonly reject: (error: unknown) => void;
  /** Its last byte is on its way. */
  isSent: boolean;
  body: BodyQueue | null;
}

export class OwnerConnection {
  /** When bytes last went over it, or when the client last made room for more. */
  lastByteMs: number;
  /** Requests that it has answered. */
  answeredCount = 0;
  #pending: Pending | null = null;
  #isLost = false;
  #drained: (() => void) | null = null;
  #onLost: () => void = () => undefined;

  /** Rejects with `NoConnection`. */
  static open(address: URL, clock: Clock, timeoutMs: number): Promise<OwnerConnection> {
    const isSecure = address.protocol === "https:";
    const host = address.hostname.replace(/^\[|\]$/g, "");
    const port = Number(address.port === "" ? (isSecure ? 443 : 80) : address.port);
    return new Promise((resolve, reject) => {
      const socket = isSecure
        ? tls.connect({ host, port, ...(net.isIP(host) === 0 ? { servername: host } : {}) })
        : net.connect({ host, port });
      const refuse = (why: string) => {
        timer.cancel();
        socket.destroy();
        reject(new NoConnection(why));
      };
      const timer = clock.schedule(timeoutMs, () => refuse(`no connection within ${timeoutMs} ms`));
      const onError = (error: Error) => refuse(messageOf(error));
      socket.once("error", onError);
      socket.once(isSecure ? "secureConnect" : "connect", () => {
        timer.cancel();
        socket.setNoDelay(true);
        const connection = new OwnerConnection(socket, clock);
        socket.removeListener("error", onError);
        resolve(connection);
      });
    });
  }

  private constructor(
    private readonly socket: net.Socket,
    private readonly clock: Pick<Clock, "monotonicMs">,
  ) {
    this.lastByteMs = clock.monotonicMs();
    socket.on("data", (bytes: Uint8Array) => this.#receive(bytes));
    socket.on("drain", () => this.#wakeWriter());
    // Without a listener an error would end the process; the close behind it says all that matters.
    socket.on("error", () => undefined);
    socket.on("end", () => this.#end("it was closed by the other side"));
    socket.on("close", () => this.#end("it broke"));
  }

  get isUsable(): boolean {
    return !this.#isLost && this.#pending === null;
  }

  /** Nothing is read because the client does not take what has come. */
  get isHeldByClient(): boolean {
    return this.#pending?.body?.isFull === true;
  }

  /** The client has not sent the rest of its request yet. */
  get isAwaitingClient(): boolean {
    return this.#pending?.isSent === false && this.#drained === null;
  }

  /** Called once, when the connection has ended between two requests. */
  onLost(listener: () => void): void {
    this.#onLost = listener;
  }

  /** Rejects with `LostConnection`, `MalformedAnswer`, and what reading the request's body throws; the connection is of no use then. */
  exchange(request: OwnerRequest): Promise<OwnerAnswer> {
    return new Promise((resolve, reject) => {
      const pending: Pending = { request, parser: new AnswerParser(request.isHead), resolve, reject, isSent: false, body: null };
      this.#pending = pending;
      this.#send(pending).catch((error: unknown) => {
        // Behind an answer that came early the rest of the request is nobody's concern.
        if (this.#isAwaiting(pending)) this.#fail(pending, error);
      });
    });
  }

  /** Ends it at once; what is under way is lost. */
  destroy(why = "it was given up"): void {
    this.socket.destroy();
    this.#end(why);
  }

  /** Ends the answer that is under way behind its present chunk as if it were complete, and the connection with it. */
  cutAnswer(): void {
    const parser = this.#pending?.parser;
    parser?.cut();
    if (parser?.isDone === true) this.#finish();
  }

  async #send(pending: Pending): Promise<void> {
    const { head, body, onSent } = pending.request;
    if (body === null) {
      pending.isSent = true;
      this.#write(Buffer.from(head, "latin1"));
    } else {
      await this.#sendBody(pending, head, body);
      if (!this.#isAwaiting(pending)) return;
    }
    onSent();
  }

  /** The head goes out with the first piece, in one packet if it can. */
  async #sendBody(pending: Pending, head: string, { length, pieces }: BodyPieces): Promise<void> {
    let unsentHead: Uint8Array | null = Buffer.from(head, "latin1");
    let size = 0;
    // Leaving the loop ends the reading of the request.
    for await (const piece of pieces) {
      if (!this.#isAwaiting(pending)) return;
      size += piece.length;
      pending.isSent = size === length;
      this.socket.cork();
      if (unsentHead !== null) this.#write(unsentHead);
      unsentHead = null;
      if (length === null) this.#write(Buffer.from(`${piece.length.toString(16)}\r\n`, "latin1"));
      let isRoomLeft = this.#write(piece);
      if (length === null) isRoomLeft = this.#write(CRLF);
      this.socket.uncork();
      if (!isRoomLeft) await this.#roomToWrite();
    }
    if (!this.#isAwaiting(pending)) return;
    // The next request on this connection would be taken for the rest.
    if (length !== null && size !== length) throw new LostConnection(`${size} bytes of a body of ${length} came`, false, false);
    pending.isSent = true;
    if (unsentHead !== null) this.#write(unsentHead);
    if (length === null) this.#write(LAST_CHUNK);
  }

  /** An answer that comes before the request is sent whole makes the rest of it needless. */
  #isAwaiting(pending: Pending): boolean {
    return this.#pending === pending && pending.parser.head === null;
  }

  #write(bytes: Uint8Array): boolean {
    this.lastByteMs = this.clock.monotonicMs();
    return this.socket.write(bytes);
  }

  #roomToWrite(): Promise<void> {
    return new Promise((resolve) => {
      if (this.#isLost) resolve();
      else this.#drained = resolve;
    });
  }

  #wakeWriter(): void {
    this.lastByteMs = this.clock.monotonicMs();
    const drained = this.#drained;
    this.#drained = null;
    drained?.();
  }

  #receive(bytes: Uint8Array): void {
    this.lastByteMs = this.clock.monotonicMs();
    const pending = this.#pending;
    // Nobody has asked for anything.
    if (pending === null) {
      this.destroy();
      return;
    }
    const wasHeadThere = pending.parser.head !== null;
    try {
      const part = join(pending.parser.push(bytes));
      const { head } = pending.parser;
      if (head === null) return;
      if (!wasHeadThere) this.#begin(pending, head, part);
      else pending.body?.add(part);
    } catch (error) {
      this.#fail(pending, error);
      return;
    }
    if (pending.parser.isDone) this.#finish();
    else if (pending.body?.isFull === true) this.socket.pause();
  }

  /** Throws `unavailable` where there is no room, which only happens to reads: no other answer is larger than a share. */
  #begin(pending: Pending, head: AnswerHead, part: Uint8Array): void {
    // A writer that waits for room has nothing more to send.
    this.#wakeWriter();
    const { room, signal } = pending.request;
    if (pending.parser.isDone && part.length <= room.shareBytes) {
      pending.resolve({ head, body: part.length === 0 ? null : part });
      return;
    }
    const body = new BodyQueue(room, signal, { taken: () => this.#readOn(), left: () => this.destroy() });
    body.add(part);
    pending.body = body;
    pending.resolve({ head, body: body.stream });
  }

  /** The client has made room: what the owner is silent from here on counts. */
  #readOn(): void {
    this.lastByteMs = this.clock.monotonicMs();
    this.socket.resume();
  }

  /** The answer is complete. */
  #finish(): void {
    const pending = this.#pending;
    if (pending === null) return;
    this.#pending = null;
    this.answeredCount += 1;
    pending.body?.end();
    // What the answer came before is not sent any more, so the next request would be taken for it.
    if (!pending.isSent || !pending.parser.isConnectionKept) this.destroy();
    else this.socket.resume();
    pending.request.onEnd();
  }

  #fail(pending: Pending, error: unknown): void {
    if (this.#pending === pending) {
      this.#pending = null;
      pending.reject(error);
      pending.body?.fail(error);
      if (pending.parser.head !== null) pending.request.onEnd();
    }
    this.destroy();
  }

  #end(why: string): void {
    if (this.#isLost) return;
    this.#isLost = true;
    this.socket.destroy();
    this.#wakeWriter();
    const pending = this.#pending;
    if (pending === null) this.#onLost();
    else if (pending.parser.end()) this.#finish();
    else
      this.#fail(pending, new LostConnection(`the connection to the node was lost: ${why}`, pending.parser.head !== null, pending.isSent));
  }
}

/** What has come of a body and is not taken yet. */
class BodyQueue {
  readonly stream: ReadableStream<Uint8Array>;
  /** From here on nothing more is to come. */
  readonly #bytesMax: number;
  readonly #parts: { readonly bytes: Uint8Array; readonly giveBack: GiveBack }[] = [];
  /** Of the part that is on its way to the client, which has taken it when more is asked for. The runtime has a copy of its own. */
  #leaving: { readonly size: number; readonly giveBack: GiveBack } | null = null;
  /** Of all parts, that one included. */
  #size = 0;
  #controller: ReadableStreamDefaultController<Uint8Array> | null = null;
  #wanted: (() => void) | null = null;
  #isEnded = false;
  #error: unknown = null;

  constructor(
    private readonly room: AnswerRoom,
    signal: AbortSignal,
    private readonly events: { readonly taken: () => void; readonly left: () => void },
  ) {
    this.#bytesMax = Math.min(FORWARD_BUFFER_BYTES, room.shareBytes);
    this.stream = pacedBody({
      start: (controller) => {
        this.#controller = controller;
      },
      pull: () => this.#pull(),
      cancel: () => this.#leave(),
    });
    // A client that left before its answer began cancels nothing.
    signal.addEventListener("abort", () => this.#leave(), { once: true });
  }

  get isFull(): boolean {
    return this.#size >= this.#bytesMax;
  }

  /** Throws `unavailable` where there is no room. */
  add(bytes: Uint8Array): void {
    if (bytes.length === 0 || this.#controller === null) return;
    this.#parts.push({ bytes, giveBack: this.room.take(bytes.length) });
    this.#size += bytes.length;
    this.#wake();
  }

  end(): void {
    this.#isEnded = true;
    this.#wake();
  }

  fail(error: unknown): void {
    this.#error = error;
    this.end();
  }

  /** Everything that is there, and then whatever comes first. */
  async #pull(): Promise<void> {
    this.#dropLeaving();
    if (this.#parts.length === 0 && !this.#isEnded) {
      await new Promise<void>((resolve) => {
        this.#wanted = resolve;
      });
    }
    const controller = this.#controller;
    if (controller === null) return;
    const part = this.#parts.shift();
    if (part !== undefined) {
      this.#leaving = { size: part.bytes.length, giveBack: part.giveBack };
      controller.enqueue(part.bytes);
    } else if (this.#error !== null) controller.error(this.#error);
    else controller.close();
  }

  #dropLeaving(): void {
    if (this.#leaving === null) return;
    const wasFull = this.isFull;
    this.#size -= this.#leaving.size;
    this.#leaving.giveBack?.();
    this.#leaving = null;
    if (wasFull && !this.isFull && !this.#isEnded) this.events.taken();
  }

  /** Whoever gathers the answer for its client is waiting still, and is told. */
  #leave(): void {
    const controller = this.#controller;
    this.#controller = null;
    controller?.error(unavailable("the client has gone"));
    this.#leaving?.giveBack?.();
    for (const { giveBack } of this.#parts.splice(0)) giveBack?.();
    // Behind its end the connection may be at another request.
    if (!this.#isEnded) this.events.left();
  }

  #wake(): void {
    const wanted = this.#wanted;
    this.#wanted = null;
    wanted?.();
  }
}

const CRLF = Buffer.from("\r\n", "latin1");
const LAST_CHUNK = Buffer.from("0\r\n\r\n", "latin1");

/** One part for all that came at once: they lie in the same memory. */
function join(parts: readonly Uint8Array[]): Uint8Array {
  const [only] = parts;
  return parts.length === 1 && only !== undefined ? only : Buffer.concat(parts);
}
