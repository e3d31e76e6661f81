import { expect } from "bun:test";
import { fetchWithRetry } from "../checkout.ts";
import { appendBatch, call, create, type FixtureNode, getWithout, type RequestHeaders } from "../fixture/node.ts";
import type { Feature } from "./feature.ts";

interface Reservation {
  readonly ticket: string;
  readonly upload: { readonly url: string; readonly method: string; readonly headers: RequestHeaders };
}

/** Returns the ticket. */
export async function uploadPayload({ pico }: FixtureNode, stream: string, text: string): Promise<string> {
  const request = { stream, size: Buffer.byteLength(text), sha256: Bun.SHA256.hash(text, "hex"), contentType: "text/plain" };
  const { ticket, upload } = await call<Reservation>("POST", `${pico}/_sys/payloads`, request);
  await call(upload.method, upload.url, text, upload.headers);
  return ticket;
}

/** Uses the URLs in the stored claim checks. */
export async function downloadPayloads({ pico }: FixtureNode, stream: string): Promise<string[]> {
  const records = await call<{ body: string }[]>("GET", pico + stream);
  return Promise.all(records.map(async ({ body }) => (await fetchWithRetry(pico + JSON.parse(body).payload.url)).text()));
}

export const payloads: Feature = {
  async write(node, name) {
    await create(`${node.pico}/${name}`);
    const payload = await uploadPayload(node, `/${name}`, "old payload");
    await appendBatch(`${node.pico}/${name}`, [{ key: "k", headers: [{ name: "pico-file-name", value: "old.txt" }], payload }]);
  },

  async read(node, name) {
    // The field `url` may gain parameters. The body has the stored URL.
    return { records: await getWithout(`${node.pico}/${name}`, "url"), contents: await downloadPayloads(node, `/${name}`) };
  },

  async resume(node, name) {
    await appendBatch(`${node.pico}/${name}`, [{ payload: await uploadPayload(node, `/${name}`, "new payload") }]);
    expect(await downloadPayloads(node, `/${name}`)).toEqual(["old payload", "new payload"]);
  },
};
