/** The floor release's `pico admin` checks responses against its own schemas, some of which allow no further members. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { ANY_PORTS } from "../../support/child-server.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { runPico, startServer, THIS_CHECKOUT } from "./checkout.ts";
import { extractRelease, FLOOR_COMMIT, isReleaseThere } from "./release.ts";

setDefaultTimeout(300_000);

const ROOT = `${Buffer.from("root").toString("base64url")}.${Buffer.alloc(32, 1).toString("base64url")}`;

test.skipIf(!isReleaseThere())("pico admin of the floor release issues and lists tokens, and describes the cluster", async () => {
  await using folder = await makeTemporaryFolder();
  using release = await extractRelease(FLOOR_COMMIT);
  const released = release.checkout;
  const flags = ["--data-dir", folder.path, "--auth", "required", "--auth-bootstrap-token", ROOT, ...ANY_PORTS];
  await using server = await startServer(THIS_CHECKOUT, flags);
  const pico = async (checkout: string, words: string, token = ROOT): Promise<string> => {
    const environment = { PICO_ENDPOINT: server.pico, PICO_ADMIN_ENDPOINT: server.admin, PICO_TOKEN: token };
    const result = await runPico(checkout, words.split(" "), { environment });
    expect({ words, ...result }).toMatchObject({ exitCode: 0 });
    return result.stdout.trim();
  };
  const scope = "--prefix /acme/ --read";
  const tenant = await pico(THIS_CHECKOUT, `admin tokens issue acme ${scope} --op issue_token --tokens-prefix acme/ --connections 9`);
  await pico(THIS_CHECKOUT, "create /acme/prices --compact");

  // The new token inherits the limits of its issuer.
  await pico(released, `admin tokens issue acme/page ${scope}`, tenant);
  expect(await pico(released, "admin tokens ls")).toMatch(/^id=acme .*\nid=acme\/page .*\nid=root /);
  for (const words of ["admin cluster", "admin nodes", "admin stream /acme/prices"]) await pico(released, words);
});
