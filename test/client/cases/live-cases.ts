/** Live reads over both protocols, by long poll and by event stream. The server ends each live response after a second. */
import { DurableStreamsClient, type Fetch, PicoClient } from "../../../src/client/index.ts";
import { equal, isTrue } from "../../e2e/pico/expect.ts";
import { eventually } from "../../support/eventually.ts";
import { all, type ClientCase, expectError, take, WAIT_MS_MAX } from "../client-suite.ts";

const MODES = ["long-poll", "sse"] as const;

function cases(live: (typeof MODES)[number]): readonly ClientCase[] {
  return [
    {
      name: `${live}, pico: yields existing records, then new ones, until the stream is closed`,
      async run({ pico, name }) {
        const stream = pico.stream(name);
        await stream.create();
        await stream.append(["0", "1", "2"]);
        const got: string[] = [];
        const reads = (async () => {
          for await (const page of stream.follow({ live, recordsMax: 2 })) {
            got.push(...page.records.map((record) => record.text()));
            // Append the next record only after the previous one has arrived.
            if (page.isUpToDate && got.length < 8) await stream.append(String(got.length), { close: got.length === 7 });
          }
        })();
        await reads;
        equal(got, ["0", "1", "2", "3", "4", "5", "6", "7"], "records");
      },
    },
    {
      name: `${live}, pico: an idle stream yields one empty page across several live responses`,
      async run({ server, name }) {
        let liveRequests = 0;
        const counting: Fetch = (url, init) => {
          if (url.includes(`live=${live}`)) liveRequests += 1;
          return fetch(url, init);
        };
        const stream = new PicoClient({ url: server.picoUrl, seams: { fetch: counting } }).stream(name);
        await stream.create();
        const pages: number[] = [];
        const reads = (async () => {
          for await (const page of stream.follow({ live, from: "tail" })) pages.push(page.records.length);
        })();
        // The third request follows the end of the second response.
        await Promise.race([reads, eventually(() => liveRequests >= 3, WAIT_MS_MAX)]);
        equal(pages, [0], "the tail is reported once");
        await stream.append("a", { close: true });
        await reads;
        equal(pages, [0, 1], "data, then the end");
      },
    },
    {
      name: `${live}, pico: a close without data ends the iteration, and a closed stream is read to its end`,
      async run({ pico, name }) {
        const stream = pico.stream(name);
        await stream.create({ body: "a" });
        const reads = all(stream.follow({ live }));
        await stream.close();
        const pages = await reads;
        equal([pages[0]?.records.length, pages.at(-1)?.isEnd], [1, true], "pages");
        equal((await all(stream.records({ live }))).length, 1, "again, closed");
      },
    },
    {
      name: `${live}, pico: a signal ends a waiting iteration with its reason`,
      async run({ pico, name }) {
        const stream = pico.stream(name);
        await stream.create();
        const abort = new AbortController();
        const reason = new Error("enough");
        let outcome: unknown = null;
        try {
          for await (const page of stream.follow({ live, signal: abort.signal })) {
            isTrue(page.isUpToDate, "at the tail");
            setTimeout(() => abort.abort(reason), 50);
          }
        } catch (error) {
          outcome = error;
        }
        isTrue(outcome === reason, "the reason");
        const late = await stream.read({ signal: AbortSignal.abort(reason) }).catch((error: unknown) => error);
        isTrue(late === reason, "aborted before");
      },
    },
    {
      name: `${live}, pico: a delete surfaces as not_found`,
      async run({ pico, name }) {
        const stream = pico.stream(name);
        await stream.create();
        const reads = expectError(all(stream.follow({ live })), "not_found");
        await take(stream.follow({ live }), 1);
        await stream.delete();
        await reads;
      },
    },
    {
      name: `${live}, pico: fails with bad_request if the stream was recreated and is shorter`,
      async run({ pico, name }) {
        const stream = pico.stream(name);
        await stream.create();
        await stream.append(["a", "b"]);
        const iterator = stream.follow({ live })[Symbol.asyncIterator]();
        equal((await iterator.next()).value?.next, 2, "position");
        await stream.delete();
        await stream.create();
        await expectError(iterator.next(), "bad_request");
      },
    },
    ...(["pico", "durable", "topic handle"] as const).map((reader) => ({
      name: `${live}, ${reader}: fails with gone if the stream is replaced just before the first live request`,
      async run({ pico, durable, name }) {
        const stream = pico.stream(name);
        await stream.create();
        await stream.append(["old 0", "old 1"]);
        const pages = { pico: stream, durable: durable.stream(name), "topic handle": pico.topic(name) }[reader].follow({ live });
        await pages.next();
        await stream.delete();
        await stream.create();
        await stream.append(["new 0", "new 1", "new 2"]);
        await expectError(pages.next(), "gone");
      },
    })),
    {
      name: `${live}: fails with bad_request if a topic is replaced just before the first live request`,
      async run({ pico, name }) {
        const topic = pico.topic(name);
        await topic.create({ partitions: 2 });
        await topic.append(["old 0", "old 1"]);
        const pages = topic.follow({ live });
        await pages.next();
        await topic.delete();
        await topic.create({ partitions: 2 });
        await topic.append(["new 0", "new 1", "new 2"]);
        await expectError(pages.next(), "bad_request");
      },
    },
    {
      name: `${live}: fails with gone if the stream is recreated and grows longer while a live page is held`,
      async run({ pico, durable, name }) {
        const names = [`${name}/pico`, `${name}/durable`] as const;
        const iterators = [
          pico.stream(names[0]).follow({ live, from: "tail" }),
          durable.stream(names[1]).follow({ live, from: "tail" }),
        ] as const;
        for (const one of names) await pico.stream(one).create();
        for (const iterator of iterators) await iterator.next();
        for (const [index, one] of names.entries()) {
          const waiting = iterators[index]?.next();
          await pico.stream(one).append("a");
          equal((await waiting)?.done, false, "a page that was waited for");
          await pico.stream(one).delete();
          await pico.stream(one).create();
          await pico.stream(one).append(["b", "c", "d"]);
        }
        for (const iterator of iterators) await expectError(iterator.next(), "gone");
      },
    },
    {
      name: `${live}, durable: yields bytes unchanged until the stream is closed`,
      async run({ durable, name }) {
        const stream = durable.stream(name);
        await stream.create();
        const sent = Uint8Array.from({ length: 256 }, (_, value) => value);
        await stream.append(sent);
        const got: number[] = [];
        for await (const page of stream.follow({ live })) {
          got.push(...page.bytes);
          if (page.isUpToDate && got.length < 1024) await stream.append(sent, { close: got.length === 768 });
        }
        equal(got, [...sent, ...sent, ...sent, ...sent], "bytes");
      },
    },
    {
      name: `${live}, durable: yields JSON values, including arrays, until the stream is closed`,
      async run({ durable, name }) {
        const stream = durable.stream(name, { contentType: "application/json" });
        await stream.create();
        const sent = [{ text: "a\r\nb\u{2028}" }, [1, [2]], null, "x", 1.5];
        const got: unknown[] = [];
        for await (const page of stream.follow({ live, from: "tail" })) {
          got.push(...page.json());
          if (page.isUpToDate && got.length < sent.length) await stream.appendJson([sent[got.length]], { close: got.length === 4 });
        }
        equal(got, sent, "values");
      },
    },
    {
      name: `${live}, durable: yields complete text; an event stream converts line endings to LF`,
      async run({ durable, name }) {
        const stream = durable.stream(name, { contentType: "text/plain" });
        await stream.create();
        const text = "a\r\nb\rc\n\n  d: ü";
        const shown = live === "sse" ? text.replaceAll(/\r\n?/g, "\n") : text;
        let got = "";
        for await (const page of stream.follow({ live })) {
          got += page.text();
          if (page.isUpToDate && !page.isEnd) await stream.append(text, { close: true });
        }
        equal(got, shown, "text");
      },
    },
    {
      name: `${live}, durable: resumes from a saved token`,
      async run({ durable, name }) {
        const stream = durable.stream(name, { contentType: "application/json" });
        await stream.create();
        await stream.appendJson([1, 2]);
        const { next } = await stream.read();
        await stream.appendJson([3], { close: true });
        const pages = await all(stream.follow({ live, from: next }));
        equal(
          pages.flatMap((page) => page.json()),
          [3],
          "values",
        );
        isTrue((pages.at(-1)?.next ?? "") > next, "tokens rise");
      },
    },
  ];
}

export const liveCases: readonly ClientCase[] = [
  ...MODES.flatMap(cases),
  {
    name: "live: a read with wait returns new records, or an empty page at the server's timeout",
    async run({ pico, name, ownServer }) {
      await pico.stream(name).create();
      const empty = await pico.stream(name).read({ from: 0, wait: true });
      equal([empty.records.length, empty.next, empty.isUpToDate], [0, 0, true], "the server's time-out");
      // On a busy machine, an append can take longer than the shared server waits.
      const patient = await ownServer(["--long-poll-timeout-sec", "60"]);
      const stream = new PicoClient({ url: patient.picoUrl }).stream(name);
      await stream.create({ contentType: "text/plain" });
      const waiting = stream.read({ from: 0, wait: true });
      await stream.append("a");
      equal(
        (await waiting).records.map((record) => record.text()),
        ["a"],
        "new records",
      );
      await expectError(stream.read({ from: "tail", wait: true }), "bad_request");
      const other = new DurableStreamsClient({ url: patient.durableStreamsUrl }).stream(name);
      const { next } = await other.read();
      const page = other.read({ from: next, wait: true });
      await stream.append("b");
      equal((await page).text(), "b", "over Durable Streams");
    },
  },
];
