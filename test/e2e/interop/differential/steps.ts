/**
 * Random Durable Streams requests. A sequence depends on its seed alone, never on a response, so any step can be removed from it.
 *
 * Values that differ between the servers are placeholders, which `session.ts` fills in for each:
 * - `{root}`: the path under which the sequence's streams live;
 * - `{a@2}`: the third offset that was returned for stream `a`, or the last one if there are fewer;
 * - `{beyond}`: a well-formed offset past every tail;
 * - `{etag}`: the last `ETag` returned for the same URL.
 */
import { SeededRandom } from "../../../support/seeded-random.ts";

export interface Step {
  readonly method: string;
  readonly stream: string;
  readonly query: string;
  readonly headers: Readonly<Record<string, string>>;
  /** One character per byte. */
  readonly body: string;
  /** What is unusual about the request, if anything. A step has at most one quirk. */
  readonly quirk: Quirk | null;
}

/** Replaces parts of an ordinary request. A null header is removed. */
interface Change {
  readonly method?: string;
  readonly query?: string;
  readonly headers?: Readonly<Record<string, string | null>>;
  readonly body?: string;
}

const STREAMS = ["a", "a", "a", "b", "b", "c"];
const STEPS_PER_SEQUENCE = 40;
const QUIRK_PERCENT = 18;
const ZERO_OFFSET = "0000000000000000_0000000000000000";
const FUTURE = "2100-01-01T00:00:00.000Z";

const CONTENT_TYPES = [
  ...["application/json", "application/json", "application/json", "application/json; charset=utf-8", "application/vnd.api+json"],
  ...["text/plain", "text/plain", "text/plain; charset=utf-8", "text/markdown"],
  ...["application/octet-stream", "application/octet-stream", "application/x-ndjson"],
];
const JSON_BODIES = [
  ...["1", "null", "false", '""', "{}", '"a,b]"', '"caf\xC3\xA9"', '{"a":1}', '{"a":[1,{"b":"\\"\\n"}]}'],
  ...["[1,2,3]", '[{"a":1},{"b":2}]', "[[1,2],[3]]", "[[]]", "[null]", ' [ 1 ,\r\n "x" ] ', '{\n  "a": 1.0\n}\n'],
];
const TEXT_BODIES = [
  ...["a", "hello", "two\nlines", "\n", "\n\n", " leading space", "trailing ", "data: x\n\n", ":colon", "\x00"],
  ...["caf\xC3\xA9", "\xF0\x9F\x99\x82", "x\r\ny", "[]", "caf\xC3", "\xA9", "line\r"],
];
const BINARY_BODIES = ["\x00", "\xFF\xFE", "\x00\x01\x02\x03", "\r\n", "abc", "\x80".repeat(70)];

function header(name: string, ...values: readonly (string | null)[]): readonly Change[] {
  return values.map((value) => ({ headers: { [name]: value } }));
}

function producer(id: string | null, epoch: string | null, seq: string | null): Change {
  return { headers: { "producer-id": id, "producer-epoch": epoch, "producer-seq": seq } };
}

function queries(...texts: readonly string[]): readonly Change[] {
  return texts.map((query) => ({ query }));
}

function bodies(...texts: readonly string[]): readonly Change[] {
  return texts.map((body) => ({ body }));
}

const BODY_QUIRKS = {
  "invalid JSON": bodies('{"a":', "[1,]", "1 2", " ", "{'a':1}", "01", '"\n"', "NaN"),
  "empty array": bodies("[]", " [ ] "),
  "byte order mark": bodies('\xEF\xBB\xBF{"a":1}', "\xEF\xBB\xBF[1,2]"),
  "invalid UTF-8": bodies('"\xFF"'),
  "state message": bodies('{"headers":{"operation":"insert"}}'),
  "upper-case closed": header("stream-closed", "TRUE", "True"),
  "ignored closed": header("stream-closed", "false", "1", "yes", ""),
  "other type": header("content-type", "text/html", "application/json", "image/png"),
  "no type": header("content-type", null),
  "malformed type": header("content-type", "plain"),
};

const CREATE_QUIRKS = {
  ...BODY_QUIRKS,
  "malformed lifetime": [
    ...header("stream-ttl", "-1", "+3600", "03600", "3600.0", "3.6e3", "soon"),
    ...header("stream-expires-at", "tomorrow", "2100-13-01T00:00:00Z"),
    { headers: { "stream-ttl": "3600", "stream-expires-at": FUTURE } },
  ],
  "empty lifetime": [...header("stream-ttl", ""), ...header("stream-expires-at", "")],
  "date without a time": header("stream-expires-at", "2100-01-01"),
  "time zone": [{ headers: { "stream-ttl": null, "stream-expires-at": "2100-01-01T02:00:00+02:00" } }],
  "offset without a source": [
    { headers: { "stream-forked-from": null, "stream-fork-offset": ZERO_OFFSET, "stream-fork-sub-offset": null } },
  ],
  "malformed fork": [
    ...header("stream-fork-offset", "x", "-1", "now"),
    ...header("stream-fork-sub-offset", "-1", "01", "x", ""),
    { headers: { "stream-forked-from": null, "stream-fork-offset": null, "stream-fork-sub-offset": "1" } },
  ],
  "fork past the tail": [{ headers: { "stream-forked-from": "{root}/a", "stream-fork-offset": "{beyond}" } }],
  "sub-offset alone": [{ headers: { "stream-forked-from": "{root}/a", "stream-fork-offset": null, "stream-fork-sub-offset": "1" } }],
  precondition: [...header("if-none-match", "*"), ...header("if-match", '"other"', "*")],
};

const APPEND_QUIRKS = {
  ...BODY_QUIRKS,
  "empty body": bodies(""),
  "malformed producer": [
    ...[producer("p", null, null), producer("p", "0", null), producer(null, "0", "0"), producer("", "0", "0")],
    ...[producer("p", "-1", "0"), producer("p", "0", "1.5"), producer("p", "0", "1e3"), producer("p", "9007199254740992", "0")],
  ],
  "large producer numbers": [producer("r", "9007199254740991", "0"), producer("p", "0", "9007199254740991")],
  "padded producer numbers": [producer("r", "00", "00")],
  "empty Stream-Seq": header("stream-seq", ""),
  precondition: [...header("if-none-match", "*"), ...header("if-match", '"other"', "*")],
};

const READ_QUIRKS = {
  "malformed read": queries("offset=", "offset=x", "offset=1,2", "offset=NOW", "offset=-1&offset=-1", "live=sse", "live=long-poll"),
  "numeric offset": queries("offset=0", "offset=-2"),
  "read past the tail": queries("offset={beyond}", "offset={beyond}&live=long-poll", "offset={beyond}&live=sse"),
  "unknown live mode": queries("offset=-1&live=true", "offset=-1&live=auto"),
  "unknown parameter": queries("offset=-1&colour=red"),
  cursor: queries("offset=-1&live=long-poll&cursor=99999999", "offset=-1&live=sse&cursor=1", "offset=-1&live=sse&cursor=x"),
  "tag list": header("if-none-match", '"other", {etag}', "W/{etag}", "*"),
  precondition: header("if-match", '"other"', "*"),
};

const OTHER_QUIRKS = {
  "other method": [{ method: "PATCH" }, { method: "OPTIONS" }],
  precondition: header("if-match", '"other"', "*"),
};

export type Quirk = keyof (typeof CREATE_QUIRKS & typeof APPEND_QUIRKS & typeof READ_QUIRKS & typeof OTHER_QUIRKS);

export function generateSteps(seed: number): readonly Step[] {
  const generator = new StepGenerator(new SeededRandom(seed));
  return [generator.create("a"), ...Array.from({ length: STEPS_PER_SEQUENCE - 1 }, () => generator.next())];
}

class StepGenerator {
  readonly #random: SeededRandom;
  /** Most requests of a sequence use one type, so that most of them are accepted. */
  readonly #contentType: string;
  /** What each producer would send next if all its requests were accepted. */
  readonly #producers = new Map<string, { epoch: number; seq: number }>();
  readonly #writes: Step[] = [];
  readonly #reads: Step[] = [];

  constructor(random: SeededRandom) {
    this.#random = random;
    this.#contentType = random.pick(CONTENT_TYPES);
  }

  next(): Step {
    const stream = this.#random.pick(STREAMS);
    const roll = this.#random.below(100);
    if (roll < 9) return this.create(stream);
    if (roll < 19) return this.#fork();
    if (roll < 53) return this.#append(stream);
    if (roll < 60) return this.#random.pick(this.#writes.slice(-3));
    if (roll < 84) return this.#read(stream);
    if (roll < 91) return this.#revalidate(stream);
    return this.#vary(plainStep(roll < 96 ? "HEAD" : "DELETE", stream), OTHER_QUIRKS);
  }

  create(stream: string, forkHeaders: Readonly<Record<string, string>> | null = null): Step {
    const headers: Record<string, string> = { ...forkHeaders };
    if (forkHeaders === null || this.#chance(50)) headers["content-type"] = this.#spelledType();
    if (this.#chance(12)) headers["stream-ttl"] = this.#random.pick(["3600", "7200"]);
    else if (this.#chance(10)) headers["stream-expires-at"] = FUTURE;
    if (this.#chance(5)) headers["stream-closed"] = "true";
    const body = this.#chance(35) ? this.#body() : "";
    return this.#remember(this.#writes, this.#vary({ ...plainStep("PUT", stream), headers, body }, CREATE_QUIRKS));
  }

  #fork(): Step {
    const source = this.#random.pick(STREAMS);
    const headers: Record<string, string> = { "stream-forked-from": `{root}/${source}` };
    if (this.#chance(65)) {
      headers["stream-fork-offset"] = this.#chance(25) ? ZERO_OFFSET : this.#offset(source);
      if (this.#chance(45)) headers["stream-fork-sub-offset"] = String(this.#random.below(4));
    }
    return this.create(this.#random.pick(["b", "c", "c"]), headers);
  }

  #append(stream: string): Step {
    const headers: Record<string, string> = { "content-type": this.#spelledType() };
    if (this.#chance(45)) Object.assign(headers, this.#producerHeaders(stream));
    if (this.#chance(20)) headers["stream-seq"] = this.#random.pick(["1", "10", "2", "9", "A", "a", "b"]);
    const isClosing = this.#chance(9);
    if (isClosing) headers["stream-closed"] = "true";
    const body = isClosing && this.#chance(55) ? "" : this.#body();
    return this.#remember(this.#writes, this.#vary({ ...plainStep("POST", stream), headers, body }, APPEND_QUIRKS));
  }

  #producerHeaders(stream: string): Record<string, string> {
    const id = this.#random.pick(["p", "p", "q"]);
    let next = this.#producers.get(`${stream} ${id}`) ?? { epoch: 0, seq: 0 };
    if (this.#chance(12)) next = { epoch: next.epoch + 1, seq: 0 };
    const isStray = this.#chance(30);
    const { epoch, seq } = isStray ? { epoch: this.#random.below(3), seq: this.#random.below(4) } : next;
    if (!isStray) this.#producers.set(`${stream} ${id}`, { epoch, seq: seq + 1 });
    return { "producer-id": id, "producer-epoch": String(epoch), "producer-seq": String(seq) };
  }

  #read(stream: string): Step {
    const offset = this.#chance(50) ? this.#offset(stream) : this.#random.pick(["-1", "-1", "-1", "now", ZERO_OFFSET]);
    const live = this.#random.pick(["", "", "", "", "&live=sse", "&live=sse", "&live=long-poll"]);
    const query = this.#chance(10) ? "" : `offset=${offset}${live}`;
    const step = { ...plainStep("GET", stream), query };
    if (!query.includes("live=")) this.#reads.push(step);
    return this.#vary(step, READ_QUIRKS);
  }

  #revalidate(stream: string): Step {
    const earlier = this.#reads.length === 0 ? plainStep("GET", stream) : this.#random.pick(this.#reads.slice(-2));
    return this.#vary({ ...earlier, headers: { "if-none-match": "{etag}" } }, { "tag list": READ_QUIRKS["tag list"] });
  }

  #vary(step: Step, quirks: Partial<Record<Quirk, readonly Change[]>>): Step {
    if (!this.#chance(QUIRK_PERCENT)) return step;
    const quirk = this.#random.pick(Object.keys(quirks) as Quirk[]);
    const change = this.#random.pick(quirks[quirk] ?? []);
    const entries = Object.entries({ ...step.headers, ...change.headers });
    const headers = Object.fromEntries(entries.filter((entry): entry is [string, string] => entry[1] !== null));
    return { ...step, ...change, headers, quirk };
  }

  #remember(list: Step[], step: Step): Step {
    list.push(step);
    return step;
  }

  #spelledType(): string {
    return this.#chance(8) ? this.#contentType.toUpperCase() : this.#contentType;
  }

  #body(): string {
    if (/[/+]json/.test(this.#contentType)) return this.#random.pick(JSON_BODIES);
    return this.#random.pick(this.#contentType.startsWith("text/") ? TEXT_BODIES : BINARY_BODIES);
  }

  #offset(stream: string): string {
    return `{${stream}@${this.#random.below(5)}}`;
  }

  #chance(percent: number): boolean {
    return this.#random.below(100) < percent;
  }
}

function plainStep(method: string, stream: string): Step {
  return { method, stream, query: "", headers: {}, body: "", quirk: null };
}
