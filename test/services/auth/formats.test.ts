/** Pins the text of a token, and the stored bytes that tokens add. */
import { expect, test } from "bun:test";
import { ROOT_SCOPE } from "../../../src/domain/auth/scope.ts";
import { formatToken, parseToken } from "../../../src/domain/auth/token-format.ts";
import { decodeRow, encodeRowValue, tokenKey } from "../../../src/metadata/state/state-format.ts";
import { verifierOf } from "../../../src/services/auth/verifier.ts";

const SCOPE = { ...ROOT_SCOPE, audiences: ["pico"] } as const;
const SCOPE_JSON =
  '{"streams":[{"prefix":""}],"tokens":[{"prefix":""}],"groups":{"stream":{"read":true,"write":true},"tokens":{"read":true,"write":true},' +
  '"admin":{"read":true,"write":true}},"ops":[],"audiences":["pico"],"autoPrefixStreams":false,"expiresAtMs":null}';
const DEFINITION = { id: "é", verifier: "ab", scope: SCOPE, issuedBy: "r" };
const DEFINITION_HEX = `026162f501${Buffer.from(SCOPE_JSON).toHex()}0172`;

test("the text of a token has one spelling", () => {
  const token = { id: "svc/in", secret: new Uint8Array(32) };
  const text = `c3ZjL2lu.${"A".repeat(43)}`;
  expect([formatToken(token), parseToken(text)]).toEqual([text, token]);
  for (const other of [`${text}=`, `${text.slice(0, -1)}B`, text.slice(0, -1), text.slice(8), `_w.${"A".repeat(43)}`])
    expect(parseToken(other)).toBeNull();
  expect(verifierOf(token.secret)).toBe("d0658de1635cb5ebd833901c4bf39b468b1b5cc974997fbd89d91b6e03153ae4");
});

test("the row of a token", () => {
  const row = { kind: "token", entry: { ...DEFINITION, createdAtMs: 5 } } as const;
  expect([tokenKey("é"), encodeRowValue(row).toHex()]).toEqual(["kc3a9", `01${DEFINITION_HEX}05`]);
  expect(decodeRow("kc3a9", encodeRowValue(row))).toEqual(row);
});
