/** What `pico admin` advises when a request gets no response. */
import { expect, test } from "bun:test";
import { freePort } from "../../../scripts/free-port.ts";
import { runProgram } from "../../../src/cli/program.ts";
import { FakeProcess } from "../fake-process.ts";

const CHANGES = [
  ["remove-node 3", "nodes"],
  ["set-slots 3 --slots 0", "nodes"],
  ["transfer /s --to-node 2", "stream /s"],
  ["gc hold", "gc status"],
  ["scrub", "scrub --show"],
];

async function failureOf(command: string, port: number): Promise<string> {
  const self = new FakeProcess();
  expect(await runProgram(["admin", ...command.split(" "), "--admin-endpoint", `http://127.0.0.1:${port}`], self)).toBe(1);
  expect(self.errorText).not.toContain("producer");
  return self.errorText;
}

test.each([...CHANGES.map(([command = ""]) => command), "nodes", "cluster", "stream /s"])(
  "%s on a closed port says how to reach a node",
  async (command) => {
    expect(await failureOf(command, await freePort())).toEndWith(
      ": connection refused; start a node with pico serve, or select another node with --admin-endpoint\n",
    );
  },
);

test.each(CHANGES)("%s with a lost response suggests pico admin %s", async (command, check) => {
  using server = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data: (socket) => void socket.end() } });
  expect(await failureOf(command, server.port)).toEndWith(
    `; it may have taken effect, check with: pico admin ${check} --admin-endpoint http://127.0.0.1:${server.port}\n`,
  );
});
