/** The codec agrees, byte for byte, with Kafka's Java client. */
import { expect, test } from "bun:test";
import { API_NAMES, APIS } from "../../../../src/api/kafka/wire/apis.ts";
import { decodeConsumerMessage, encodeConsumerMessage } from "../../../../src/api/kafka/wire/consumer-protocol.ts";
import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import { decodeRequest, encodeResponse } from "../../../../src/api/kafka/wire/frames.ts";
import { concatBytes } from "../../../../src/lib/bytes.ts";
import { decodeResponse, encodeRequest } from "../support/client-frames.ts";
import { type GoldenMessage, golden } from "../support/golden.ts";

function samplesOf(name: string, minVersion: number, maxVersion: number): GoldenMessage[] {
  const samples = golden.messages.filter((message) => message.name === name);
  expect(samples.map(({ version }) => version)).toEqual(
    Array.from({ length: 3 * (maxVersion - minVersion + 1) }, (_, i) => minVersion + Math.floor(i / 3)),
  );
  return samples;
}

function expectFrame(chunks: readonly Uint8Array[], hex: string): void {
  expect(concatBytes(chunks).toHex()).toBe((hex.length / 2).toString(16).padStart(8, "0") + hex);
}

test.each([...API_NAMES])("%s requests", (api) => {
  for (const { version, variant, hex, value } of samplesOf(`${api}Request`, APIS[api].minVersion, APIS[api].maxVersion)) {
    const head = { api, version, correlationId: 7 };
    const clientId = variant === "nulls" ? null : "java";
    const request = decodeRequest(Uint8Array.fromHex(hex));
    expect(request).toMatchObject({ ...head, clientId, body: value });
    expectFrame(encodeRequest(head, clientId, value), hex);
    if (request.api !== null) expectFrame(encodeRequest(head, clientId, request.body), hex);
  }
});

test.each([...API_NAMES])("%s responses", (api) => {
  for (const { version, hex, value } of samplesOf(`${api}Response`, APIS[api].minVersion, APIS[api].maxVersion)) {
    const head = { api, version, correlationId: 7 };
    const response = decodeResponse(head, Uint8Array.fromHex(hex));
    expect(response).toMatchObject(value);
    expectFrame(encodeResponse(head, value), hex);
    expectFrame(encodeResponse(head, response), hex);
  }
});

test.each(["ConsumerProtocolSubscription", "ConsumerProtocolAssignment"] as const)("%s", (name) => {
  for (const { version, hex, value } of samplesOf(name, 0, 3)) {
    expect(decodeConsumerMessage(name, Uint8Array.fromHex(hex))).toMatchObject(value);
    expect(encodeConsumerMessage(name, version, value).toHex()).toBe(hex);
    if (version === 3) expect(decodeConsumerMessage(name, Uint8Array.fromHex(`0009${hex.slice(4)}abcd`))).toMatchObject(value);
  }
});

test("error codes", () => {
  expect<object>(ERROR_CODES).toEqual(golden.errors);
});
