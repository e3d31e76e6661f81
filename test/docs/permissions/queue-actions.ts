/** The rows about queues and their jobs. */
import { PermanentError } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { type Actions, requireListed, type Scene, type Way } from "./action.ts";
import type { Caller } from "./caller.ts";
import { createStream } from "./stream-actions.ts";

const UNTIL_EMPTY = { untilEmpty: true, onError() {} };

/** A request to a route of the queue. `{ref}` stands for the prepared job. */
function request(method: string, path = "", body?: object): Way {
  return (caller, { name, prepared }) => caller.http(method, `/_sys/queues/${name}${path.replace("{ref}", prepared)}`, body);
}

/** `pico queue COMMAND QUEUE REST`. `{ref}` stands for the prepared job. */
function command(verb: string, ...rest: string[]): Way {
  return (caller, { name, prepared }) => caller.pico(["queue", verb, name, ...rest].join(" ").replace("{ref}", prepared));
}

function sqs(action: string, input: object = {}): Way {
  return async (caller, { name }) => (await caller.sqs()).queue(name).call(action, input);
}

const queueOf = ({ client }: Caller, { name }: Scene) => client.queue(name);
const jobOf = (caller: Caller, scene: Scene) => queueOf(caller, scene).job(scene.prepared);
const arnOf = (name: string) => `arn:aws:sqs:us-east-1:000000000000:${name}`;

const createQueue: Way = (caller, scene) => queueOf(caller, scene).create();

function sendJob(options: { output?: boolean; delayMs?: number } = {}): Way {
  return async (caller, scene) => {
    await createQueue(caller, scene);
    return queueOf(caller, scene).send("job", options);
  };
}

const finishJob: Way = async (caller, scene) => {
  const ref = await sendJob({ output: true })(caller, scene);
  await queueOf(caller, scene).work(() => "result", UNTIL_EMPTY);
  return ref;
};

/** Lets the queue's only job die, and waits until its dead letter is stored. */
async function killJob(root: Caller, scene: Scene): Promise<void> {
  const queue = queueOf(root, scene);
  await queue.send("job");
  await queue.work(() => Promise.reject(new PermanentError("failed")), UNTIL_EMPTY);
  await eventually("the dead letter is stored", async () => (await Array.fromAsync(queue.deadLetters())).length === 1);
}

const createDeadLetter: Way = async (caller, scene) => {
  await createQueue(caller, scene);
  await killJob(caller, scene);
};

/** Returns the job's reference. */
const createDeadJob: Way = async (caller, scene) => {
  await createDeadLetter(caller, scene);
  const [letter] = await Array.fromAsync(queueOf(caller, scene).deadLetters());
  return letter?.ref;
};

const createTwoQueues: Way = async (caller, scene) => {
  await sendJob()(caller, scene);
  await caller.client.queue(`${scene.name}-other`).create();
};

const createFairQueue: Way = (caller, scene) => queueOf(caller, scene).create({ fair: true });

const createSchedule: Way = async (caller, scene) => {
  await createQueue(caller, scene);
  await queueOf(caller, scene).schedule("daily", "tick", { everyMs: 86_400_000 });
};

const DELETE_QUEUE: Readonly<Record<string, Way>> = {
  HTTP: request("DELETE"),
  client: (caller, scene) => queueOf(caller, scene).delete(),
  pico: command("delete"),
  SQS: sqs("DeleteQueue"),
};

export const QUEUE_ACTIONS: Actions = {
  "create a queue": {
    ways: {
      HTTP: request("PUT"),
      async "client, with a job that dies"(caller, scene) {
        await createQueue(caller, scene);
        await killJob(scene.root, scene);
      },
      async "client, on a source that exists"(caller, scene) {
        await createStream(scene.root, scene);
        await queueOf(caller, scene).ensure({ start: "now" });
      },
      pico: command("create"),
      SQS: async (caller, { name }) => (await caller.sqs()).createQueue(name),
    },
  },
  "change a queue's settings, or pause it": {
    prepare: createQueue,
    ways: {
      HTTP: request("PATCH", "", { attemptsMax: 2 }),
      client: (caller, scene) => queueOf(caller, scene).ensure({ attemptsMax: 2 }),
      "pico queue set": command("set", "--attempts-max", "2"),
      "pico queue pause": command("pause"),
      "SQS, attributes": sqs("SetQueueAttributes", { Attributes: { VisibilityTimeout: "5" } }),
      "SQS, tags": sqs("TagQueue", { Tags: { team: "a" } }),
    },
  },
  "choose the stream of dead letters": {
    ways: {
      HTTP: (caller, { name, stream }) => caller.http("PUT", `/_sys/queues/${name}`, { deadLetters: `${stream}-other` }),
      async client(caller, scene) {
        await createQueue(scene.root, scene);
        await queueOf(caller, scene).updateSettings({ deadLetters: `${scene.stream}-other` });
      },
      async "client, where the default stream exists"(caller, scene) {
        await scene.root.client.stream(`${scene.stream}/dead`).create();
        await createQueue(caller, scene);
      },
      pico: (caller, { name, stream }) => caller.pico(`queue create ${name} --dead-letters ${stream}-other`),
      async SQS(caller, { root, name }) {
        await root.client.queue(`${name}-other`).create();
        const RedrivePolicy = JSON.stringify({ deadLetterTargetArn: arnOf(`${name}-other`), maxReceiveCount: 3 });
        await (await caller.sqs()).createQueue(name, { RedrivePolicy });
      },
    },
  },
  "protect a queue whose source exists": { prepare: createQueue, ways: { pico: command("set", "--protected") } },
  "turn off a queue's protection": {
    prepare: (caller, scene) => queueOf(caller, scene).create({ protected: true }),
    ways: { pico: command("set", "--no-protected") },
  },
  "choose the stream of finished jobs": {
    ways: {
      HTTP: (caller, { name, stream }) => caller.http("PUT", `/_sys/queues/${name}`, { finishedJobs: `${stream}-other` }),
    },
  },
  "make a queue trim a source that exists": {
    // A stream with records becomes a source only if the queue names it.
    prepare: ({ client }, { stream }) => client.stream(stream).create(),
    ways: {
      HTTP: request("PUT", "", { trim: true }),
      async client(caller, scene) {
        await createQueue(scene.root, scene);
        await queueOf(caller, scene).updateSettings({ trim: true });
      },
    },
  },
  "change the retention of an SQS queue": {
    prepare: createQueue,
    ways: { SQS: sqs("SetQueueAttributes", { Attributes: { MessageRetentionPeriod: "600" } }) },
  },
  "list queues": {
    prepare: createQueue,
    ways: {
      HTTP: (caller, { name }) => requireListed(caller.http("GET", "/_sys/queues"), name),
      client: ({ client }, { name }) => requireListed(Array.fromAsync(client.listQueues()), name),
      pico: (caller, { name }) => requireListed(caller.pico("queue ls"), name),
      SQS: async (caller, { name }) => requireListed((await caller.sqs()).call("ListQueues"), name),
    },
  },
  "describe a queue": {
    prepare: createQueue,
    ways: {
      HTTP: request("GET"),
      "HTTP, for a delete": request("GET", "/deletion"),
      client: (caller, scene) => queueOf(caller, scene).describe(),
      pico: command("describe"),
    },
  },
  "get the URL of an SQS queue": {
    prepare: createQueue,
    ways: { SQS: async (caller, { name }) => (await caller.sqs()).call("GetQueueUrl", { QueueName: name }) },
  },
  "get the attributes or tags of an SQS queue": {
    prepare: createQueue,
    ways: { attributes: sqs("GetQueueAttributes", { AttributeNames: ["All"] }), tags: sqs("ListQueueTags") },
  },
  "send a job": {
    prepare: createQueue,
    ways: {
      HTTP: request("POST", "/messages", { body: "job", output: true }),
      client: (caller, scene) => queueOf(caller, scene).send("job", { output: true }),
      pico: command("send", "job", "--output"),
      "pico, from stdin": (caller, { name }) => caller.pico(`queue send ${name}`, "one\ntwo\n"),
      SQS: sqs("SendMessage", { MessageBody: "job" }),
    },
  },
  "receive and settle jobs": {
    prepare: sendJob(),
    ways: {
      async HTTP(caller, scene) {
        const { messages } = await caller.http("POST", `/_sys/queues/${scene.name}/receive`);
        await request("POST", "/settle", { reject: [{ receipt: messages[0].receipt }] })(caller, scene);
      },
      async "HTTP for many queues"(caller, { name }) {
        const { messages } = await caller.http("POST", "/_sys/receive", { queues: [name] });
        await caller.http("POST", "/_sys/receive", { queues: [name], max: 0, ack: [messages[0].receipt] });
      },
      client: (caller, scene) => queueOf(caller, scene).work(() => {}, UNTIL_EMPTY),
      pico: command("work", "--until-empty", "--", "true"),
      async SQS(caller, { name }) {
        const queue = (await caller.sqs()).queue(name);
        const ReceiptHandle = (await queue.receive())[0]?.ReceiptHandle;
        await queue.call("ChangeMessageVisibility", { ReceiptHandle, VisibilityTimeout: 60 });
        await queue.call("DeleteMessage", { ReceiptHandle });
      },
    },
  },
  "store progress and a result": {
    prepare: sendJob({ output: true }),
    ways: {
      async HTTP(caller, scene) {
        const [message] = await queueOf(scene.root, scene).receive();
        await request("POST", "/messages/{ref}/output", { receipt: message?.receipt, progress: [50], result: 1 })(caller, scene);
      },
      async client(caller, scene) {
        const warnings: unknown[] = [];
        await queueOf(caller, scene).work((message) => message.report(50), { untilEmpty: true, onError: (error) => warnings.push(error) });
        if (warnings.length > 0) throw warnings[0];
        await jobOf(scene.root, scene).result();
      },
      async pico(caller, scene) {
        const output = await command("work", "--until-empty", "--", "echo", "done")(caller, scene);
        await jobOf(scene.root, scene)
          .result()
          .catch(() => Promise.reject(new Error(`there is no result: ${output}`)));
      },
    },
  },
  "wait for a result": {
    prepare: finishJob,
    ways: {
      HTTP: request("GET", "/messages/{ref}/output"),
      client: (caller, scene) => jobOf(caller, scene).result({ onProgress() {} }),
      pico: command("result", "{ref}"),
    },
  },
  "open a job's output stream": {
    prepare: sendJob({ output: true }),
    ways: { HTTP: request("PUT", "/messages/{ref}/output"), client: (caller, scene) => jobOf(caller, scene).outputStream() },
  },
  "list or look up jobs": {
    prepare: sendJob(),
    ways: {
      "HTTP, list": request("GET", "/messages?state=ready"),
      "HTTP, one": request("GET", "/messages/{ref}"),
      "HTTP, by id": request("GET", "/ref?id=a"),
      client: (caller, scene) => Promise.all([Array.fromAsync(queueOf(caller, scene).jobs()), jobOf(caller, scene).describe()]),
      "pico queue jobs": command("jobs", "--state", "done"),
      "pico queue job": command("job", "{ref}"),
    },
  },
  "store a job's steps": {
    prepare: sendJob(),
    ways: {
      async HTTP(caller, scene) {
        const [message] = await queueOf(scene.root, scene).receive();
        const body = { receipt: message?.receipt, from: 0, step: { type: "step", name: "charge", value: 7 } };
        await request("POST", "/messages/{ref}/steps", body)(caller, scene);
      },
      async client(caller, scene) {
        const errors: unknown[] = [];
        const options = { untilEmpty: true, onError: (error: unknown) => errors.push(error) };
        await queueOf(caller, scene).work((message) => message.step("charge", () => 7), options);
        if (errors.length > 0) throw errors[0];
      },
    },
  },
  "call child jobs": {
    prepare: sendJob(),
    ways: {
      async HTTP(caller, scene) {
        const queue = queueOf(scene.root, scene);
        const [message] = await queue.receive();
        const value = { queue: queue.name, refs: [await queue.send(1, { output: true })] };
        const body = { receipt: message?.receipt, from: 0, step: { type: "call", name: "bill", value } };
        await request("POST", "/messages/{ref}/steps", body)(caller, scene);
      },
    },
  },
  "list a job's steps": {
    prepare: sendJob(),
    ways: {
      HTTP: request("GET", "/messages/{ref}/steps"),
      client: (caller, scene) => jobOf(caller, scene).steps(),
      pico: command("steps", "{ref}"),
    },
  },
  "list a job's calls": {
    prepare: sendJob(),
    ways: { HTTP: request("GET", "/messages/{ref}/calls") },
  },
  "send a signal to a job": {
    prepare: sendJob(),
    ways: {
      HTTP: request("POST", "/messages/{ref}/signals", { name: "approval" }),
      client: (caller, scene) => jobOf(caller, scene).signal("approval"),
      pico: command("signal", "{ref}", "approval"),
    },
  },
  "cancel a job": {
    prepare: sendJob({ output: true }),
    ways: {
      HTTP: request("DELETE", "/messages/{ref}"),
      "HTTP with a state": request("POST", "/messages/{ref}/cancel?state=ready"),
      "HTTP, in a batch": (caller, scene) => request("POST", "/cancels", { requests: [{ ref: scene.prepared }] })(caller, scene),
      "HTTP, to withhold it first": request("POST", "/withheld", { id: "a", refs: [] }),
      "HTTP, to release it": request("DELETE", "/withheld?id=a"),
      client: (caller, scene) => jobOf(caller, scene).cancel(),
      pico: command("cancel", "{ref}"),
    },
  },
  "retry a job": {
    prepare: sendJob({ delayMs: 3_600_000 }),
    ways: {
      HTTP: request("POST", "/messages/{ref}/retry"),
      "HTTP, in a batch": (caller, scene) =>
        request("POST", "/retries", { requests: [{ ref: scene.prepared, tag: "delayed-0" }] })(caller, scene),
      client: (caller, scene) => jobOf(caller, scene).retry(),
      pico: command("retry", "{ref}"),
    },
  },
  "search finished jobs": {
    async prepare(caller, scene) {
      await queueOf(caller, scene).create({ finishedJobs: `${scene.stream}/finished`, keepFinishedMs: 0 });
      await killJob(caller, scene);
    },
    ways: {
      HTTP: request("GET", "/finished"),
      client: (caller, scene) => Array.fromAsync(queueOf(caller, scene).finishedJobs()),
    },
  },
  "time out a job's wait": {
    prepare: sendJob(),
    ways: {
      HTTP: request("POST", "/messages/{ref}/timeouts", { name: "approval" }),
      client: (caller, scene) => jobOf(caller, scene).timeOut("approval"),
    },
  },
  "list dead letters": {
    prepare: createDeadLetter,
    ways: {
      HTTP: request("GET", "/dead"),
      client: (caller, scene) => Array.fromAsync(queueOf(caller, scene).deadLetters()),
      pico: command("dead"),
    },
  },
  "rerun a dead job": {
    prepare: createDeadJob,
    ways: {
      HTTP: request("POST", "/messages/{ref}/rerun", {}),
      client: (caller, scene) => jobOf(caller, scene).rerun(),
      pico: command("rerun", "{ref}"),
    },
  },
  "preview a rerun": {
    prepare: createDeadJob,
    ways: { HTTP: request("GET", "/messages/{ref}/rerun") },
  },
  "find the letters that a redrive skips": {
    prepare: createDeadJob,
    ways: { HTTP: request("POST", "/abandoned", { refs: [] }) },
  },
  "redrive dead letters": {
    prepare: createDeadJob,
    ways: {
      HTTP: request("POST", "/redrive"),
      "HTTP, to withhold them first": request("POST", "/withheld", { id: "a", refs: [], redrive: true }),
      "HTTP, with descendants": request("POST", "/messages/{ref}/redrive"),
      client: (caller, scene) => queueOf(caller, scene).redrive(),
      "client, with descendants": (caller, scene) => jobOf(caller, scene).redrive(),
      pico: command("redrive"),
      "pico, with descendants": command("redrive", "{ref}", "--children"),
    },
  },
  "move messages between SQS queues": {
    prepare: createTwoQueues,
    ways: {
      async SQS(caller, { root, name }) {
        await (await caller.sqs()).call("StartMessageMoveTask", { SourceArn: arnOf(name), DestinationArn: arnOf(`${name}-other`) });
        await eventually("the message has moved", async () => (await root.client.queue(`${name}-other`).describe()).ready === 1);
      },
    },
  },
  "purge a queue": {
    prepare: sendJob(),
    ways: {
      HTTP: request("POST", "/purge"),
      client: (caller, scene) => queueOf(caller, scene).purge({ dead: true }),
      pico: command("purge"),
      SQS: sqs("PurgeQueue"),
    },
  },
  "discard old results": {
    prepare: createQueue,
    ways: {
      HTTP: request("POST", "/discard-results", { before: 0 }),
      client: (caller, scene) => queueOf(caller, scene).discardResults({ before: new Date() }),
      pico: command("discard-results", "--older-than", "0s"),
    },
  },
  "pause a key": {
    prepare: createFairQueue,
    ways: {
      HTTP: request("POST", "/pause-key", { key: "acme", forMs: 1000 }),
      client: (caller, scene) => queueOf(caller, scene).pauseKey("acme", 1000),
      pico: command("pause-key", "acme", "--for", "1s"),
    },
  },
  "resume a key": {
    prepare: createFairQueue,
    ways: {
      HTTP: request("POST", "/pause-key", { key: "acme", forMs: 0 }),
      client: (caller, scene) => queueOf(caller, scene).resumeKey("acme"),
      pico: command("resume-key", "acme"),
    },
  },
  "list keys": {
    prepare: createFairQueue,
    ways: {
      HTTP: request("GET", "/keys"),
      client: (caller, scene) => queueOf(caller, scene).keys(),
      pico: command("keys"),
    },
  },
  "set a schedule, which outlives the token": {
    prepare: createSchedule,
    ways: {
      HTTP: request("PUT", "/schedules/weekly", { everyMs: 86_400_000, body: "tick" }),
      "HTTP, in part": request("PATCH", "/schedules/daily", { body: "tock" }),
      client: (caller, scene) => queueOf(caller, scene).schedule("daily", "tick", { everyMs: 86_400_000 }),
      pico: command("schedule", "daily", "--every", "1d"),
    },
  },
  "list schedules": {
    prepare: createSchedule,
    ways: {
      HTTP: request("GET", "/schedules"),
      client: (caller, scene) => Array.fromAsync(queueOf(caller, scene).schedules()),
      pico: command("schedules"),
    },
  },
  "run a schedule now": {
    prepare: createSchedule,
    ways: {
      HTTP: request("POST", "/schedules/daily/run"),
      client: (caller, scene) => queueOf(caller, scene).runSchedule("daily"),
      pico: command("run-schedule", "daily"),
    },
  },
  "delete a schedule": {
    prepare: createSchedule,
    ways: {
      HTTP: request("DELETE", "/schedules/daily"),
      client: (caller, scene) => queueOf(caller, scene).unschedule("daily"),
      pico: command("unschedule", "daily"),
    },
  },
  "delete a queue": { prepare: finishJob, ways: DELETE_QUEUE },
  "delete a queue and its stream of dead letters": { prepare: createDeadLetter, ways: DELETE_QUEUE },
};
