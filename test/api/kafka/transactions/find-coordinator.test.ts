/** FindCoordinator while a group fails over. */
import { expect, test } from "bun:test";
import { GroupCall } from "../../../../src/api/kafka/groups/group-call.ts";
import type { KafkaContext } from "../../../../src/api/kafka/handler.ts";
import { COORDINATOR_WAIT_MS_MAX } from "../../../../src/api/kafka/limits.ts";
import { findCoordinator } from "../../../../src/api/kafka/transactions/find-coordinator.ts";
import { fakeListener, frameOf } from "../server/fake-listener.ts";
import { decodeResponse } from "../support/client-frames.ts";
import { errorNameOf } from "./producer.ts";

const named = frameOf("ApiVersions", 3, 1, { clientSoftwareName: "confluent-kafka-python", clientSoftwareVersion: "2" });
const fetch = frameOf("Fetch", 12, 2, {});

function failingOver() {
  const group = { hasCoordinator: false };
  const { connect, clock } = fakeListener({
    Fetch: () => ({ responses: [] }),
    FindCoordinator: (request, call) => findCoordinator(request, new GroupCall(context, call)),
  });
  const brokers = { list: () => [], coordinatorOf: () => (group.hasCoordinator ? { nodeId: 2, host: "two", port: 9092 } : null) };
  const context = {
    clock,
    brokers,
    groups: { forClient: () => ({}) },
    metadata: { view: { unendedRegistrations: () => [], streamByName: () => null } },
  } as unknown as KafkaContext;
  /** Returns a function that gives the outcome so far. */
  const ask = (version: number, ...earlier: Uint8Array[]) => {
    const socket = connect();
    socket.receive(...earlier, frameOf("FindCoordinator", version, 3, { key: "g" }));
    return () => {
      const frame = socket.frames[earlier.length];
      return frame === undefined
        ? "waiting"
        : errorNameOf(decodeResponse({ api: "FindCoordinator", version, correlationId: 3 }, frame).errorCode);
    };
  };
  return { group, clock, ask };
}

test("librdkafka's producer waits for the new coordinator, while consumers and other clients are refused at once", async () => {
  const { group, clock, ask } = failingOver();
  const producer = ask(2, named);
  const others = [ask(2, named, fetch), ask(2), ask(3, named)];
  await clock.advance(10);
  expect(others.map((outcome) => outcome())).toEqual(Array(3).fill("COORDINATOR_NOT_AVAILABLE"));
  await clock.advance(COORDINATOR_WAIT_MS_MAX / 2);
  expect(producer()).toBe("waiting");
  group.hasCoordinator = true;
  await clock.advance(1000);
  expect(producer()).toBe("NONE");
});

test("the wait is bounded", async () => {
  const { clock, ask } = failingOver();
  const producer = ask(2, named);
  await clock.advance(COORDINATOR_WAIT_MS_MAX + 1000);
  expect(producer()).toBe("COORDINATOR_NOT_AVAILABLE");
});
