/** Each chat is a new stream that expires. It relays one answer, which is read both from `start` and from `resume`. */
import { atRate, type LoadContext } from "../load.ts";

const CHATS_PER_SECOND = 0.5;
const WORD_COUNT = 20;
const WORD_INTERVAL_MS = 200;
const TTL_SECONDS = 120;

export async function chats(context: LoadContext): Promise<string> {
  let checkedCount = 0;
  await atRate(CHATS_PER_SECOND, context, async (number) => {
    const words = Array.from({ length: WORD_COUNT }, (_, at) => `word ${at} of chat ${number}`);
    const expected = [...words.map((word) => `data: "${word}"`), "data: [DONE]"];
    const relay = context.site.client.relay(`/chats/${number}`, { ttlSeconds: TTL_SECONDS });
    const resuming = Promise.withResolvers<void>();

    async function* answer(): AsyncGenerator<string> {
      for (const word of words) {
        await Bun.sleep(WORD_INTERVAL_MS);
        yield word;
      }
      // A run that has finished is replayed only for a short while.
      await resuming.promise;
    }

    const started = await relay.start(answer, { onError: context.reportProblem });
    const resumed = await relay.resume().finally(resuming.resolve);
    for (const text of await Promise.all([started.text(), resumed.text()])) {
      const events = text.split("\n").filter((line) => line.startsWith("data: "));
      if (!Bun.deepEquals(events, expected)) throw new Error(`chat ${number} has ${events.length} events, and ends with ${events.at(-1)}`);
    }
    checkedCount += 1;
  });
  return `${checkedCount} chats`;
}
