/** Sends one request and reduces the response to the fields that a client can act on. */

export interface WireRequest {
  readonly method: string;
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
  /** One character per byte. */
  readonly body: string;
}

/** `status`, `body`, and headers by their lower-case names. An event stream's last control event is reported as headers. */
export type Observation = Readonly<Record<string, string | undefined>>;

/** No response by then is a hang. */
const RESPONSE_MS_MAX = 60_000;

const PROTOCOL_HEADERS = [
  ...["stream-next-offset", "stream-up-to-date", "stream-closed", "stream-cursor", "stream-ttl", "stream-expires-at"],
  ...["stream-sse-data-encoding", "producer-epoch", "producer-seq", "producer-expected-seq", "producer-received-seq", "etag"],
];

export async function observe({ method, url, headers, body }: WireRequest): Promise<Observation> {
  const signal = AbortSignal.timeout(RESPONSE_MS_MAX);
  const response = await fetch(url, { method, headers, body: body === "" ? null : Buffer.from(body, "latin1"), signal });
  const fields: Record<string, string | undefined> = { status: String(response.status) };
  for (const name of PROTOCOL_HEADERS) fields[name] = response.headers.get(name) ?? undefined;
  fields.location = response.headers.get("location")?.replace(new URL(url).origin, "{origin}");
  if (response.headers.get("content-type") === "text/event-stream") return { ...fields, ...(await readEvents(response)) };
  const bytes = Buffer.from(await response.arrayBuffer());
  // The wording of an error is each server's own.
  if (response.status >= 400) return fields;
  const hasType = method !== "POST" && (response.status === 200 || response.status === 201);
  return {
    ...fields,
    "content-type": hasType ? (response.headers.get("content-type") ?? undefined) : undefined,
    body: bytes.toString("latin1"),
  };
}

interface Control {
  readonly streamNextOffset: string;
  readonly streamCursor?: string;
  readonly upToDate?: boolean;
  readonly streamClosed?: boolean;
}

/** Reads until the reader has caught up. Servers may batch events as they like, so `events` is for `joinEvents` to compare. */
async function readEvents(response: Response): Promise<Observation> {
  const payloads: string[] = [];
  const decoder = new TextDecoder();
  let pending = "";
  for await (const chunk of response.body ?? []) {
    const events = (pending + decoder.decode(chunk, { stream: true })).split("\n\n");
    pending = events.pop() ?? "";
    for (const event of events) {
      const lines = event.split(/\r\n|\r|\n/);
      const values = (field: string) => lines.filter((line) => line.startsWith(`${field}:`)).map((line) => line.replace(/^\w+: ?/, ""));
      const [type, data] = [values("event")[0], values("data").join("\n")];
      if (type === "data") payloads.push(data);
      if (type !== "control") continue;
      const control = JSON.parse(data) as Control;
      if (control.upToDate !== true && control.streamClosed !== true) continue;
      return {
        events: JSON.stringify(payloads),
        "stream-next-offset": control.streamNextOffset,
        "stream-cursor": control.streamCursor,
        "stream-up-to-date": control.upToDate?.toString(),
        "stream-closed": control.streamClosed?.toString(),
      };
    }
  }
  return { events: JSON.stringify(payloads), error: "the event stream ended before it caught up" };
}

/** What a client has after all the data events of an observation: bytes, JSON values or text. */
export function joinEvents(observation: Observation, isJson: boolean): string | undefined {
  if (observation.events === undefined) return undefined;
  const payloads = JSON.parse(observation.events) as string[];
  if (observation["stream-sse-data-encoding"] === "base64") {
    return payloads.map((payload) => Buffer.from(payload, "base64").toString("latin1")).join("");
  }
  if (!isJson) return payloads.join("");
  try {
    return JSON.stringify(payloads.flatMap((payload) => JSON.parse(payload) as unknown[]));
  } catch {
    return `invalid JSON: ${observation.events}`;
  }
}
