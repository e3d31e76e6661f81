/**
 * Removes the signature of a macOS executable if it no longer matches the file.
 *
 *   bun scripts/release/remove-signature.ts EXECUTABLE
 *
 * Bun signs its build for arm64 again, but leaves its own signature in that for x64. That signature asks for the hardened runtime,
 * under which macOS kills a process with a changed page. An x64 program needs no signature.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { signatureState, withoutSignature } from "./mach-o.ts";

const [path = ""] = process.argv.slice(2);
const file = readFileSync(path);
if (signatureState(file) === "invalid") writeFileSync(path, withoutSignature(file));
