import { describe, expect, test } from "bun:test";
import { announcedVersions } from "../../../../src/api/kafka/wire/apis.ts";
import { decodeRequest, encodeApiVersionsRefusal, encodeResponse } from "../../../../src/api/kafka/wire/frames.ts";
import { FRAME_ELEMENTS_MAX } from "../../../../src/api/kafka/wire/reader.ts";
import { concatBytes } from "../../../../src/lib/bytes.ts";
import { decodeResponse, encodeRequest } from "../support/client-frames.ts";
import { rejectionOf } from "../support/rejection.ts";

const frameOf = (chunks: readonly Uint8Array[]): Uint8Array => concatBytes(chunks).subarray(4);
const fromHex = (hex: string): Uint8Array => Uint8Array.fromHex(hex.replaceAll(" ", ""));

describe("requests", () => {
  test("fields that the version lacks have their defaults", () => {
    const frame = frameOf(
      encodeRequest({ api: "Fetch", version: 4, correlationId: 1 }, "", { sessionEpoch: 5, topics: [{ partitions: [{}] }] }),
    );
    expect(decodeRequest(frame)).toMatchObject({
      body: { sessionEpoch: -1, clusterId: null, forgottenTopicsData: [], topics: [{ partitions: [{ currentLeaderEpoch: -1 }] }] },
    });
  });

  test("records share memory with the frame", () => {
    const body = { topicData: [{ partitionData: [{ records: Uint8Array.of(1, 2, 3) }] }] };
    const frame = frameOf(encodeRequest({ api: "Produce", version: 9, correlationId: 1 }, null, body));
    const request = decodeRequest(frame);
    expect(request.api === "Produce" && request.body.topicData[0]?.partitionData[0]?.records?.buffer).toBe(frame.buffer);
  });

  test.each([
    [18, 5],
    [0, 2],
    [999, 0],
    [1, -1],
  ])("key %d version %d is unsupported", (apiKey, version) => {
    const frame = new Uint8Array(8).fill(9, 7);
    new DataView(frame.buffer).setInt32(0, (apiKey << 16) | (version & 0xffff));
    expect(decodeRequest(frame)).toEqual({ api: null, apiKey, version, correlationId: 9 });
  });

  test("unknown tagged fields and trailing bytes are ignored", () => {
    const frame = fromHex("0012 0003 00000001 ffff 01 05 02 abcd 02 61 02 62 01 09 01 ee 0000");
    expect(decodeRequest(frame)).toMatchObject({ body: { clientSoftwareName: "a", clientSoftwareVersion: "b" } });
  });

  test.each([
    ["a truncated header", "0003 0001 0000"],
    ["a string longer than the frame", "0003 0001 00000001 7fff 61"],
    ["an array longer than the frame", "0003 0001 00000001 ffff 7fffffff 0000"],
    ["null where it is not allowed", "0003 0000 00000001 ffff ffffffff"],
    ["an endless varint", "0012 0003 00000001 ffff 8080808080 00"],
    ["a tagged field longer than the frame", "0012 0003 00000001 ffff 01 00 7f 00"],
    ["a value longer than its tagged field", `0001 000c 00000001 ffff 00 ${"00".repeat(25)} 01 01 01 01 00 01 03 6161`],
  ])("%s is rejected", (_, hex) => {
    expect(rejectionOf(() => decodeRequest(fromHex(hex)))).toBe("INVALID_REQUEST");
  });

  test("the number of elements is bounded by the frame's size and by a limit", () => {
    const decodeGroups = (count: number, name: string) => () =>
      decodeRequest(
        frameOf(encodeRequest({ api: "DeleteGroups", version: 2, correlationId: 1 }, "", { groupsNames: Array(count).fill(name) })),
      );
    expect(rejectionOf(decodeGroups(10_000, ""))).toBe("NONE");
    expect(rejectionOf(decodeGroups(20_000, ""))).toBe("INVALID_REQUEST");
    expect(rejectionOf(decodeGroups(20_000, "a-group"))).toBe("NONE");
    expect(rejectionOf(decodeGroups(FRAME_ELEMENTS_MAX + 1, "a-group"))).toBe("INVALID_REQUEST");
  });
});

describe("responses", () => {
  test("record chunks are passed on without a copy", () => {
    const head = { api: "Fetch", version: 12, correlationId: 1 } as const;
    const records = [Uint8Array.of(1), new Uint8Array(100_000).fill(2), Uint8Array.of(3)];
    const partitions = [{ partitionIndex: 0, highWatermark: 2 ** 40, abortedTransactions: null, records }];
    const chunks = encodeResponse(head, { responses: [{ topic: "t", partitions }] });
    expect(chunks).toHaveLength(5);
    expect(chunks[2]).toBe(records[1]);
    expect(Buffer.concat(chunks).readInt32BE(0)).toBe(frameOf(chunks).length);
    expect(decodeResponse(head, frameOf(chunks)).responses[0]?.partitions[0]?.records).toEqual(concatBytes(records));
  });

  test("null becomes empty in a version that does not allow it", () => {
    const roundTrip = (version: number) => {
      const head = { api: "JoinGroup", version, correlationId: 1 } as const;
      return decodeResponse(head, frameOf(encodeResponse(head, { protocolName: null, leader: "", memberId: "", members: [] })));
    };
    expect(roundTrip(6).protocolName).toBe("");
    expect(roundTrip(7).protocolName).toBeNull();
  });

  test("a string that its length cannot describe is refused", () => {
    const head = { api: "SaslHandshake", version: 1, correlationId: 1 } as const;
    expect(rejectionOf(() => encodeResponse(head, { mechanisms: ["x".repeat(32_768)] }))).toBe("UNKNOWN_SERVER_ERROR");
  });

  test("an ApiVersions request that is too new is refused in version 0", () => {
    expect<Uint8Array>(concatBytes(encodeApiVersionsRefusal(9))).toEqual(fromHex("00000010 00000009 0023 00000001 0012 0000 0004"));
  });

  test("Produce is announced from version 0", () => {
    expect(announcedVersions()).toContainEqual({ apiKey: 0, minVersion: 0, maxVersion: 12 });
  });
});
