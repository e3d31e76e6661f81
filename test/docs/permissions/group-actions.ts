/** The rows about consumer groups and subscriptions. */
import { type Actions, requireListed, type Way, withKafkaAdmin } from "./action.ts";
import { createStream, onTopic } from "./stream-actions.ts";

/** Nothing is appended under a root with this webhook, so it is never called. */
const WEBHOOK = "http://127.0.0.1:9/hook";
const WITH_WEBHOOK = { type: "webhook", pattern: "in/*", webhook: { url: WEBHOOK } };
const WITH_WAKE_STREAM = { type: "pull-wake", pattern: "in/*", wake_stream: "wakes" };

const createGroup: Way = async (caller, scene) => {
  await createStream(caller, scene);
  await caller.client.group(scene.name).commit({ [scene.stream]: 0 });
};

const consumeWithKafka: Way = (caller, { name }) =>
  caller.kafka(
    (kafka) => kafka.consumer({ groupId: name, maxWaitTimeInMs: 10 }),
    async (consumer) => {
      await consumer.subscribe({ topic: name, fromBeginning: true });
      await new Promise((resolve, reject) => {
        consumer.on("consumer.commit_offsets", resolve);
        consumer.on("consumer.crash", ({ payload }) => reject(payload.error));
        consumer.run({ eachMessage: async () => {} }).catch(reject);
      });
    },
  );

const subscriptionOf = (root: string) => `${root}/__ds/subscriptions/s`;
const createSubscription: Way = (caller, { stream }) => caller.durable("PUT", subscriptionOf(stream), WITH_WEBHOOK);
const createWakeStream: Way = (caller, { stream }) => caller.durable("PUT", `${stream}/wakes`);

export const GROUP_ACTIONS: Actions = {
  "consume in a group": {
    prepare: createStream,
    ways: {
      HTTP: (caller, { name, stream }) => caller.http("POST", `/_groups/${name}/members`, { subscription: [stream] }),
      client: ({ client }, { name, stream }) => Array.fromAsync(client.group(name).consume(stream, { live: "off" })),
      "client, from the tail of a topic": onTopic(({ client }, { name, stream }) =>
        Array.fromAsync(client.group(name).consume(stream, { live: "off", from: "tail" })),
      ),
      "client, from the tail of a stream that is still missing": async ({ client }, { root, name, stream }) => {
        await root.client.stream(stream).delete();
        await Array.fromAsync(client.group(name).consume(stream, { live: "off", from: "tail" }));
      },
      pico: (caller, { name, stream }) => caller.pico(`read ${stream} --group ${name}`),
      Kafka: consumeWithKafka,
    },
  },
  "commit or reset offsets": {
    prepare: createGroup,
    ways: {
      HTTP: (caller, { name, stream }) => caller.http("PUT", `/_groups/${name}/offsets`, { offsets: { [stream]: { position: 1 } } }),
      client: ({ client }, { name }) => client.group(name).reset({ to: "tail" }),
      pico: (caller, { name, stream }) => caller.pico(`group reset ${name} ${stream} --offset 1`),
    },
  },
  "delete the offsets in one stream": {
    prepare: createGroup,
    ways: {
      HTTP: (caller, { name, stream }) => caller.http("DELETE", `/_sys/groups/${name}/offsets?stream=${stream}`),
      client: ({ client }, { name, stream }) => client.group(name).deleteOffsets(stream),
      pico: (caller, { name, stream }) => caller.pico(`group delete-offsets ${name} ${stream}`),
    },
  },
  "describe a group": {
    prepare: createGroup,
    ways: {
      HTTP: (caller, { name }) => caller.http("GET", `/_groups/${name}`),
      client: ({ client }, { name }) => Promise.all([client.group(name).describe(), client.group(name).offsets()]),
      pico: (caller, { name }) => caller.pico(`group describe ${name}`),
      "Kafka, members": (caller, { name }) => withKafkaAdmin(caller, (admin) => admin.describeGroups([name])),
      "Kafka, offsets": (caller, { name }) => withKafkaAdmin(caller, (admin) => admin.fetchOffsets({ groupId: name, topics: [name] })),
    },
  },
  "list groups": {
    prepare: createGroup,
    ways: {
      HTTP: (caller, { name }) => requireListed(caller.http("GET", "/_groups"), name),
      client: ({ client }, { name }) => requireListed(Array.fromAsync(client.listGroups()), name),
      pico: (caller, { name }) => requireListed(caller.pico("group ls"), name),
      Kafka: (caller, { name }) =>
        requireListed(
          withKafkaAdmin(caller, (admin) => admin.listGroups()),
          name,
        ),
    },
  },
  "delete a group": {
    prepare: createGroup,
    ways: {
      HTTP: (caller, { name }) => caller.http("DELETE", `/_groups/${name}`),
      client: ({ client }, { name }) => client.group(name).delete(),
      pico: (caller, { name }) => caller.pico(`group delete ${name}`),
      Kafka: (caller, { name }) => withKafkaAdmin(caller, (admin) => admin.deleteGroups([name])),
    },
  },
  "create a subscription with a webhook": {
    ways: {
      HTTP: createSubscription,
      pico: (caller, { stream }) => caller.pico(`subscription create s --root ${stream} --pattern in/* --webhook ${WEBHOOK}`),
    },
  },
  "create a subscription with a wake stream": {
    prepare: createWakeStream,
    ways: {
      HTTP: (caller, { stream }) => caller.durable("PUT", subscriptionOf(stream), WITH_WAKE_STREAM),
      pico: (caller, { stream }) => caller.pico(`subscription create s --root ${stream} --pattern in/* --wake-stream wakes`),
    },
  },
  "change a subscription": {
    prepare: createSubscription,
    ways: {
      HTTP: (caller, { stream }) => caller.durable("POST", `${subscriptionOf(stream)}/streams`, { streams: ["other"] }),
      pico: (caller, { stream }) => caller.pico(`subscription set s --root ${stream} --webhook ${WEBHOOK}2`),
    },
  },
  "list or describe subscriptions": {
    prepare: createSubscription,
    ways: {
      HTTP: (caller, { stream }) => caller.durable("GET", subscriptionOf(stream)),
      "pico, list": (caller, { stream }) => requireListed(caller.pico("subscription ls"), stream),
      "pico, describe": (caller, { stream }) => caller.pico(`subscription describe s --root ${stream}`),
    },
  },
  "claim a wake": {
    async prepare(caller, scene) {
      await createWakeStream(caller, scene);
      await caller.durable("PUT", subscriptionOf(scene.stream), WITH_WAKE_STREAM);
      await caller.durable("PUT", `${scene.stream}/in/a`, { n: 1 });
      await caller.durable("GET", `${scene.stream}/wakes?offset=-1&live=long-poll`);
    },
    ways: {
      async HTTP(caller, { stream }) {
        const { wake_id, generation, token } = await caller.durable("POST", `${subscriptionOf(stream)}/claim`, { worker: "w" });
        await caller.durable("POST", `${subscriptionOf(stream)}/release`, { wake_id, generation }, { authorization: `Bearer ${token}` });
      },
    },
  },
  "delete a subscription": {
    prepare: createSubscription,
    ways: {
      HTTP: (caller, { stream }) => caller.durable("DELETE", subscriptionOf(stream)),
      pico: (caller, { stream }) => caller.pico(`subscription delete s --root ${stream}`),
    },
  },
};
