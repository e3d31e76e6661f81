/**
 * Writes the third-party notices of the last build to a file, for the image.
 *
 *   ./compile.sh && node scripts/bootstrap.mjs scripts/release/write-notices.ts FILE
 */
import { writeFileSync } from "node:fs";
import { executableNotices } from "./notices.ts";

const [file] = process.argv.slice(2);
if (file === undefined) throw new Error("usage: write-notices.ts FILE");
writeFileSync(file, executableNotices());
