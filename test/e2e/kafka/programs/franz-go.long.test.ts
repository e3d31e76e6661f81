/** The test of transactions that comes with franz-go, unchanged: chains of consumers transform 500,000 records while members come and go. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { installGoTests } from "../../interop/clients/install.ts";
import { Harness } from "./harness.ts";

/**
 * The cases with 848 use the consumer protocol. Two runs spare a small machine. There cannot be more, because each case that a run leaves
 * out keeps one of the program's four slots, and its last case needs a free one.
 */
const CASES_BY_BALANCER = {
  range: ["range", "range/848"],
  sticky: ["sticky/848", "sticky/848/static", "cooperative-sticky", "cooperative-sticky/static"],
};

for (const [balancer, cases] of Object.entries(CASES_BY_BALANCER)) {
  test(`TestTxnEtl passes with the ${balancer} balancers`, async () => {
    const program = await installGoTests(join(import.meta.dir, "../clients/go"), "github.com/twmb/franz-go/pkg/kgo", "franz-go-tests");
    await using harness = await Harness.start();
    await using child = Bun.spawn([program, `-test.run=TestTxnEtl/${balancer}`, "-test.v", "-test.timeout=10m"], {
      env: { KGO_SEEDS: harness.address, KGO_TEST_RF: "1", KGO_LOG_LEVEL: "none" },
      stderr: "inherit",
    });
    const output = await child.stdout.text();
    expect(await child.exited, output).toBe(0);
    for (const name of cases) expect(output).toContain(`--- PASS: TestTxnEtl/${name} `);
  }, 1_200_000);
}
