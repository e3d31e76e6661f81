import { expect, test } from "bun:test";
import { fileError } from "../../../../src/io/storage/file/errors.ts";

function messageFor(code: string): string {
  return fileError("lock", "/d", null, Object.assign(new Error(code), { code })).message;
}

test("file errors include a remedy if one is known", () => {
  expect(messageFor("ENOSPC")).toBe("lock failed at /d: ENOSPC; free space or raise the quota");
  for (const code of ["EACCES", "EROFS"]) {
    expect(messageFor(code)).toBe(`lock failed at /d: ${code}; give the node's user write permission there, or choose another path`);
  }
  expect(messageFor("EIO")).toBe("lock failed at /d: EIO");
});
