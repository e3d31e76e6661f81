/** Sends the messages for one page. A segment that has failed is not asked again, because each attempt may last until a timeout. */
import type { ListenerKind } from "../../ownership/router.ts";
import type { Dispatcher } from "../segments/dispatcher.ts";
import { OUTDATED, type PartResult, type PartResults, type SegmentRequests } from "../segments/messages.ts";

export class PageDispatcher {
  /** By stream id. */
  readonly #failures = new Map<number, PartResult<never>>();

  constructor(
    private readonly dispatcher: Pick<Dispatcher, "send">,
    private readonly listener: ListenerKind,
  ) {}

  async send<Operation extends "locate" | "read">(
    operation: Operation,
    request: SegmentRequests[Operation],
  ): Promise<PartResults<Operation>> {
    const parts = request.parts.filter(({ streamId }) => !this.#failures.has(streamId));
    const results = (await this.dispatcher.send(operation, { ...request, parts }, this.listener)).values();
    return request.parts.map(({ streamId }) => {
      const result = this.#failures.get(streamId) ?? results.next().value ?? OUTDATED;
      if (result.kind === "failed") this.#failures.set(streamId, result);
      return result;
    });
  }

  forgetFailures(): void {
    this.#failures.clear();
  }
}
