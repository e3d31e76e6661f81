/** Fetches the offsets that transactions commit, with and without `requireStable`. */
import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import { unavailable } from "../../../../src/lib/errors.ts";
import { groupStreamName } from "../../../../src/services/groups/core/group-service.ts";
import type { OffsetKey } from "../../checkers/transaction-offset-checker.ts";
import { ClientActor } from "../../clients/stage.ts";
import { TRANSACTION_GROUPS, type TransactionStage } from "./transaction-stage.ts";

export class OffsetFetcher extends ClientActor {
  constructor(
    private readonly shared: TransactionStage,
    thinkMs: number,
  ) {
    super(shared.stage, "fetcher of offsets", thinkMs);
  }

  protected async act(): Promise<void> {
    const { prng, shared } = this;
    if (shared.topics.length === 0) return;
    await fetchOffset(shared, { group: prng.pick(TRANSACTION_GROUPS), topic: prng.pick(shared.topics) }, prng.chance(0.7));
  }
}

/** Returns whether the group responded with an offset, or that it has none. */
export async function fetchOffset({ client, offsets, stage }: TransactionStage, key: OffsetKey, isStable: boolean): Promise<boolean> {
  const noteFetched = offsets.beginFetch(key, isStable);
  const subject = { name: groupStreamName(key.group), detail: ` in ${key.topic}` };
  const response = await client.ask("fetch offset", subject, async (_service, _topics, { built }) => {
    const result = await built.transactions?.fetchOffset(key, isStable);
    stage.world.check(result?.errorCode !== ERROR_CODES.UNKNOWN_SERVER_ERROR, () => "a fetch of an offset failed on the server");
    if (result?.errorCode === ERROR_CODES.UNSTABLE_OFFSET_COMMIT) stage.world.trace.count("group offset held back by a transaction");
    if (result?.errorCode !== 0) throw unavailable(`error ${result?.errorCode}`);
    return result.offset;
  });
  if (response.kind === "value") noteFetched(response.value);
  return response.kind === "value";
}
