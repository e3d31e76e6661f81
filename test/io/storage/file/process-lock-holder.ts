/** A child process that takes the lock given as its argument, prints a line, and waits to be killed. */
import { ProcessLock } from "../../../../src/io/storage/file/process-lock.ts";

const lock = ProcessLock.acquire(process.argv[2] ?? "");
console.log(`holds ${lock.path}`);
setInterval(() => undefined, 60_000);
