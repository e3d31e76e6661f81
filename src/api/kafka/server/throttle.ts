/**
 * Applies a token's limits to one connection, as Kafka applies quotas. No request is rejected. Its response says in `throttleTimeMs` how
 * long the client should pause, and if the client does not, its next request is held for that long.
 */
import type { Clock, Timer } from "../../../lib/clock.ts";
import type { Account, Traffic } from "../../../services/auth/account.ts";
import type { ApiName } from "../wire/apis.ts";
import { encodeResponse, type RequestHead, type ResponseBody } from "../wire/frames.ts";

const THROTTLE_MS_MAX = 2 ** 31 - 1;

export class Throttle {
  #timer: Timer | null = null;
  /** True from the first `holds` for a request until it starts. */
  #isCharged = false;
  /** What that request was charged as an append. */
  #appendBytes = 0;
  #traffic: Traffic = "other";

  constructor(
    private readonly account: Account,
    private readonly clock: Pick<Clock, "schedule">,
    /** The held request may start. */
    private readonly onDue: () => void,
  ) {}

  get isHolding(): boolean {
    return this.#timer !== null;
  }

  /** Whether the connection's next request must wait. Once this returns false, the caller must start that request. */
  holds(api: ApiName, frameBytes: number): boolean {
    if (!this.#isCharged) {
      this.#traffic = trafficOf(api);
      const waitMs = this.account.enqueue(this.#traffic);
      this.#appendBytes = api === "Produce" ? frameBytes : 0;
      if (api === "Produce") this.account.charge("append", frameBytes);
      if (waitMs > 0) this.#timer = this.clock.schedule(waitMs, () => this.#release());
    }
    this.#isCharged = this.isHolding;
    return this.isHolding;
  }

  /** Encodes a response with its throttle time, which depends on its own size. */
  encode(head: RequestHead, body: ResponseBody<ApiName>): readonly Uint8Array[] {
    const chunks = encodeResponse(head, body);
    if (head.api === "Fetch") this.account.charge("read", sizeOf(chunks));
    const throttleTimeMs = Math.min(this.account.throttleMs(trafficOf(head.api)), THROTTLE_MS_MAX);
    return throttleTimeMs === 0 ? chunks : encodeResponse(head, { ...body, throttleTimeMs });
  }

  /** Drops the held request. If it stayed charged, clients that time out and send it again would add to the wait without end. */
  cancel(): void {
    if (this.#isCharged) this.account.withdraw(this.#traffic, this.#appendBytes);
    this.#isCharged = false;
    this.#timer?.cancel();
    this.#timer = null;
  }

  #release(): void {
    this.#timer = null;
    this.onDue();
  }
}

function trafficOf(api: ApiName): Traffic {
  if (api === "Heartbeat" || api === "OffsetCommit" || api === "LeaveGroup") return "settle";
  return api === "Produce" ? "append" : api === "Fetch" ? "read" : "other";
}

function sizeOf(chunks: readonly Uint8Array[]): number {
  return chunks.reduce((sum, { length }) => sum + length, 0);
}
