/** The rows about relays. */
import type { Actions, Way } from "./action.ts";

/** Runs to the end, and rejects with the first error that the run reports. */
const run: Way = async ({ client }, { stream }) => {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const response = await client
    .relay(stream)
    .start(() => new Blob([]).stream(), { onError: reject, waitUntil: (ran) => ran.then(resolve) });
  await Promise.all([promise, response.text()]);
};

/** Leaves a run that has begun, and has no process. */
const beginRun: Way = async ({ client }, { stream }) => {
  await client.stream(stream).create({ contentType: "application/json", ttlSeconds: 86_400 });
  await client.stream(stream).append({ key: "start", body: '"a"' });
};

export const RELAY_ACTIONS: Actions = {
  "start a run of a relay": { prepare: run, ways: { client: run } },
  "resume a run": { prepare: run, ways: { client: async ({ client }, { stream }) => (await client.relay(stream).resume()).text() } },
  "stop a run": { prepare: beginRun, ways: { client: ({ client }, { stream }) => client.relay(stream).stop() } },
};
