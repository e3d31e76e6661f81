import { expect, test } from "bun:test";
import { minimumMacOs, signatureState, withoutSignature } from "../../../scripts/release/mach-o.ts";

const PAGE_BYTES = 4096;
const CODE_BYTES = PAGE_BYTES + 512;
const SIGNATURE_BYTES = 128;

/** A header, a `__LINKEDIT` segment that starts at the second page, and optionally a signature at its end. */
function makeExecutable(isSigned: boolean): Buffer {
  const code = Buffer.alloc(CODE_BYTES).fill("code", 1024);
  code.writeUInt32LE(0xfeedfacf, 0);
  code.writeUInt32LE(isSigned ? 2 : 1, 16);
  code.writeUInt32LE(isSigned ? 88 : 72, 20);
  const segment = code.subarray(32);
  segment.writeUInt32LE(0x19, 0);
  segment.writeUInt32LE(72, 4);
  segment.write("__LINKEDIT", 8);
  segment.writeUInt32LE(PAGE_BYTES, 40);
  segment.writeUInt32LE(CODE_BYTES - PAGE_BYTES + (isSigned ? SIGNATURE_BYTES : 0), 48);
  if (!isSigned) return code;

  segment.set(new Uint8Array(Uint32Array.of(0x1d, 16, CODE_BYTES, SIGNATURE_BYTES).buffer), 72);
  const signature = Buffer.alloc(SIGNATURE_BYTES);
  signature.writeUInt32BE(20, 16);
  const directory = signature.subarray(20);
  directory.writeUInt32BE(44, 16);
  directory.writeUInt32BE(CODE_BYTES, 32);
  directory.writeUInt8(Math.log2(PAGE_BYTES), 39);
  directory.set(Bun.CryptoHasher.hash("sha256", code.subarray(0, PAGE_BYTES)), 44);
  directory.set(Bun.CryptoHasher.hash("sha256", code.subarray(PAGE_BYTES)), 76);
  return Buffer.concat([code, signature]);
}

test("a signature is valid until a page changes", () => {
  const file = makeExecutable(true);
  expect(signatureState(file)).toBe("valid");
  file[CODE_BYTES - 1] = 0;
  expect(signatureState(file)).toBe("invalid");
});

test("removing the signature gives the file that was never signed", () => {
  const unsigned = withoutSignature(makeExecutable(true));
  expect(unsigned).toEqual(makeExecutable(false));
  expect(signatureState(unsigned)).toBe("none");
});

test("the minimum version of macOS is read from its load command, and is not that of the SDK", () => {
  const file = makeExecutable(false);
  expect(() => minimumMacOs(file)).toThrow("no minimum version");
  file.set(new Uint8Array(Uint32Array.of(0x32, 24, 1, 0x0d_03_00, 0x1a_05_00, 0).buffer), 32);
  expect(minimumMacOs(file)).toEqual({ major: 13, minor: 3 });
});
