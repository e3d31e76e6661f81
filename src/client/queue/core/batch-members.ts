/** The calls that wait to share a request. Each can be aborted by itself, and the request is abandoned only once all of them are. */
import { unlessAborted } from "../../core/errors/abort.ts";

interface AbortableCall {
  readonly signal?: AbortSignal | undefined;
}

export type BatchMember<Call extends AbortableCall, Response> = Call & {
  /** Gets null if the call must make a request of its own. */
  readonly resolve: (response: Response | null) => void;
  readonly reject: (error: unknown) => void;
  /** Set once its batch is in flight. */
  onAbort?: () => void;
};

/** Adds the call to `waiting`, and returns its response. If its signal aborts, it leaves the set and rejects. */
export function joinBatch<Call extends AbortableCall, Response>(
  waiting: Set<BatchMember<Call, Response>>,
  call: Call,
): Promise<Response | null> {
  let member: BatchMember<Call, Response>;
  const response = new Promise<Response | null>((resolve, reject) => {
    member = { ...call, resolve, reject };
    waiting.add(member);
  });
  return unlessAborted(response, call.signal, ({ reason }) => {
    waiting.delete(member);
    member.onAbort?.();
    return reason;
  });
}

/** Returns the signal for the request of a batch, which aborts once every member's signal has. */
export function signalOfBatch<Response>(batch: readonly BatchMember<AbortableCall, Response>[]): AbortSignal {
  const abandoned = new AbortController();
  const abortIfAbandoned = (): void => {
    if (batch.every(({ signal }) => signal?.aborted)) abandoned.abort();
  };
  for (const member of batch) member.onAbort = abortIfAbandoned;
  return abandoned.signal;
}
