/** Requests for the tests of appends that are split into records. */
import { expect } from "bun:test";
import { PicoClient } from "../../../../../src/client/pico-client.ts";
import { utf8Decoder } from "../../../../../src/lib/bytes.ts";

export type HeaderValues = Record<string, string>;

export const JSON_TYPE = { "content-type": "application/json" };
export const LINES_TYPE = { "content-type": "application/x-ndjson" };

export interface ReadRecord {
  readonly body: string;
  readonly key: string | null;
  readonly eventTimeMs: number | undefined;
}

export async function create(url: string, headers: HeaderValues = JSON_TYPE): Promise<void> {
  expect((await fetch(url, { method: "PUT", headers })).status).toBe(201);
}

export async function createWithColumns(url: string, headers: HeaderValues = JSON_TYPE): Promise<void> {
  await create(url, { ...headers, "pico-files": "iceberg" });
  const { origin, pathname } = new URL(url);
  const body = JSON.stringify({ columns: "page:string" });
  expect((await fetch(`${origin}/_streams${pathname}`, { method: "PATCH", headers: JSON_TYPE, body })).status).toBe(200);
}

/** Follows no redirect, like a shipper. */
export function post(url: string, body: string | Uint8Array, headers: HeaderValues = LINES_TYPE): Promise<Response> {
  return fetch(url, { method: "POST", headers, body, redirect: "manual" });
}

/** Returns the status and the message of an error. */
export async function refusalOf(request: Promise<Response>): Promise<string> {
  const response = await request;
  return `${response.status} ${((await response.json()) as { message: string }).message}`;
}

export async function recordsOf(url: string): Promise<ReadRecord[]> {
  const { origin, pathname } = new URL(url);
  const records = await Array.fromAsync(new PicoClient({ url: origin }).topic(pathname).records({ live: "off" }));
  return records.map(({ body, key, eventTimeMs }) => ({
    body: utf8Decoder.decode(body ?? undefined),
    key: key && utf8Decoder.decode(key),
    eventTimeMs,
  }));
}

export async function bodiesOf(url: string): Promise<string[]> {
  return (await recordsOf(url)).map(({ body }) => body);
}
