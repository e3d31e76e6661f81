/** Retention and stream settings, in both protocols. */

import { equal } from "../../e2e/pico/expect.ts";
import { OPTION_DEFAULTS } from "../../support/option-defaults.ts";
import { all, type ClientCase, expectError } from "../client-suite.ts";

const DAY_MS = 86_400_000;

export const retentionCases: readonly ClientCase[] = (["pico", "durable"] as const).flatMap((protocol): ClientCase[] => [
  {
    name: `${protocol}: create sets retention, and head and the list report it`,
    async run(context) {
      const stream = context[protocol].stream(context.name);
      const limits = { retentionMs: DAY_MS, retentionBytes: 2 ** 40 };
      const reports = [await stream.create(limits), await stream.head()];
      const listed = (await all(context.pico.list({ prefix: context.name }))).filter(({ name }) => name === context.name);
      equal(
        [...reports, ...listed].map(({ retentionMs, retentionBytes }) => ({ retentionMs, retentionBytes })),
        [limits, limits, limits],
        "limits",
      );
      equal((await stream.create(limits)).isNew, false, "the same limits");
      await expectError(stream.create({ retentionMs: DAY_MS }), "conflict");
    },
  },
  {
    name: `${protocol}: updateSettings keeps an absent limit, removes a null one and rejects an invalid one`,
    async run(context) {
      const stream = context[protocol].stream(`${context.name}//a b%2F?ü`);
      await expectError(stream.settings(), "not_found");
      await expectError(stream.updateSettings({ retentionMs: 1 }), "not_found");
      await stream.create({ retentionMs: DAY_MS });
      const added = {
        partitions: 1,
        contentType: "application/octet-stream",
        retentionMs: DAY_MS,
        retentionBytes: 500,
        ...OPTION_DEFAULTS,
      };
      equal(await stream.updateSettings({ retentionBytes: 500 }), added, "added");
      const removed = { ...added, retentionMs: null };
      equal(await stream.updateSettings({ retentionMs: null }), removed, "removed");
      for (const retentionBytes of [Number.NaN, Number.POSITIVE_INFINITY, -1, 0.5]) {
        await expectError(stream.updateSettings({ retentionBytes }), "bad_request");
      }
      equal(await stream.settings(), removed, "unchanged");
    },
  },
]);
