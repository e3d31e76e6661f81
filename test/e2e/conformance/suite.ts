/** The file that vitest runs: the whole public suite, with its optional tests. */
import { runConformanceTests } from "@durable-streams/server-conformance-tests";

runConformanceTests({ baseUrl: process.env.CONFORMANCE_TEST_URL ?? "", subscriptions: true });
