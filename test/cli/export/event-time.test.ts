/** The timestamps of Kafka producers in the files of the server and of `pico export`. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { runProgram } from "../../../src/cli/program.ts";
import { PicoClient } from "../../../src/client/pico-client.ts";
import { decodePeerMessage, encodePeerMessage } from "../../../src/services/ownership/peer-format.ts";
import type { PeerReply } from "../../../src/services/topics/segments/dispatcher.ts";
import { createStream, produce } from "../../api/kafka/data/requests.ts";
import { startKafkaNode } from "../../api/kafka/support/nodes.ts";
import { settingsIn } from "../../services/auth/secure-cluster.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { FakeProcess } from "../fake-process.ts";

test.each([1, 2])(
  "with %d partitions, event_time is the producer's timestamp, or null without one",
  async (partitions) => {
    await using folder = await makeTemporaryFolder();
    await using node = await startKafkaNode({ ...settingsIn(folder.path, 1), auth: { isRequired: false, bootstrapToken: null } });
    using kafka = await node.connect();
    await createStream(node, "clicks", { "pico-partitions": String(partitions), "pico-files": "jsonl" });
    await produce(kafka, "clicks", ["a", "b".repeat(300_000), "c"], { timestampsMs: [1_700_000_000_123, 5, -1] });
    const topic = new PicoClient({ url: node.http.pico }).topic("/clicks");
    await topic.partition(0).append("d");
    const { location } = await topic.flushFiles();
    const self = Object.assign(new FakeProcess({ environment: { PICO_ENDPOINT: node.http.pico } }), { workingDirectory: folder.path });
    expect(await runProgram(["export", "/clicks", "--format", "jsonl", "-o", "lake"], self)).toBe(0);
    for (const directory of [location.replace("file://", ""), join(folder.path, "lake")]) {
      const paths = [...new Bun.Glob("**/*.jsonl").scanSync({ cwd: directory, absolute: true })].sort();
      const lines = paths.flatMap((path) => readFileSync(path, "utf8").trimEnd().split("\n"));
      expect(lines.map((line) => JSON.parse(line).event_time)).toEqual([
        "2023-11-14T22:13:20.123Z",
        "1970-01-01T00:00:00.005Z",
        null,
        null,
      ]);
    }
  },
  180_000,
);

test("event times travel between nodes, and leave the encoding of the records as it is", () => {
  const replyOf = (eventTimeMs?: number): PeerReply<"read"> => {
    const record = { key: null, headers: [], body: Uint8Array.of(1), offset: 0, timestampMs: 9 };
    const records = [{ ...record, eventTimeMs }, record];
    return {
      index: 1,
      results: [{ kind: "done", value: { records, horizonMs: null, isUpToDate: true, isClosed: false, isSealed: false } }],
    };
  };
  expect(decodePeerMessage(encodePeerMessage(replyOf(0)))).toEqual(replyOf(0));
  const attachments = (bytes: Uint8Array) => bytes.slice(bytes.lastIndexOf("}".charCodeAt(0)));
  expect(attachments(encodePeerMessage(replyOf(0)))).toEqual(attachments(encodePeerMessage(replyOf())));
});
