/** A program for `readiness.ci.test.ts`: an admin listener whose process hangs as soon as it reads anything from stdin. */
import { openAdmin } from "../support/admin-listener.ts";

const { address } = openAdmin();
console.log(address);
for await (const _ of Bun.stdin.stream()) {
  console.log("hanging");
  for (;;);
}
