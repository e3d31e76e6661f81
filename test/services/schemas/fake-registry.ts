/** A schema registry in memory, and the pieces of the records that refer to it. */
import type { RegistryConnection } from "../../../src/io/registry-connection.ts";

interface Registered {
  readonly schema: string;
  readonly schemaType?: string;
  readonly references?: readonly { readonly name: string; readonly subject: string; readonly version: number }[];
}

export class FakeRegistry implements RegistryConnection {
  readonly url = "http://registry.invalid";
  readonly requests: string[] = [];
  /** The status of every response, or a refused connection. */
  fault: number | "down" | null = null;
  readonly #byPath = new Map<string, Registered>();
  #lastId = 0;

  /** Returns its id. The schema is also version 1 of the subject. An object is an Avro schema unless a type is given. */
  add(schema: object | string, { subject = "", ...rest }: Omit<Registered, "schema"> & { readonly subject?: string } = {}): number {
    const id = ++this.#lastId;
    const registered =
      typeof schema === "string" ? { schema, schemaType: "PROTOBUF", ...rest } : { schema: JSON.stringify(schema), ...rest };
    const paths = [`/schemas/ids/${id}`, `/schemas/guids/${guidOf(id)}`, `/subjects/${encodeURIComponent(subject)}/versions/1`];
    for (const path of paths) this.#byPath.set(path, registered);
    return id;
  }

  async get(path: string): ReturnType<RegistryConnection["get"]> {
    this.requests.push(path);
    if (this.fault === "down") throw new Error("connection refused");
    if (this.fault !== null) return { status: this.fault, text: "<html></html>" };
    const found = this.#byPath.get(path.replace(/\?.*/, ""));
    return { status: found ? 200 : 404, text: JSON.stringify(found ?? { error_code: 40403, message: "Schema not found" }) };
  }

  /** Serves the registry on loopback, where serializers can also register schemas. */
  listen(authorization: string | null = null): Bun.Server<undefined> {
    const fetch = async (request: Request): Promise<Response> => {
      const { url, headers, method } = request;
      if (headers.get("authorization") !== authorization) return new Response(null, { status: 401 });
      if (method === "POST") {
        const [, , subject = "", versions] = new URL(url).pathname.split("/").map(decodeURIComponent);
        const { schema, ...rest } = (await request.json()) as Registered;
        // Without `versions`, a serializer asks for the version of what it has just registered.
        const id = versions === undefined ? this.#lastId : this.add(schema, { schemaType: "AVRO", ...rest, subject });
        return Response.json({ ...rest, schema, id, guid: guidOf(id), subject, version: 1 });
      }
      const { pathname, search } = new URL(url);
      const { status, text } = await this.get(pathname + search);
      return new Response(text, { status });
    };
    return Bun.serve({ hostname: "127.0.0.1", port: 0, fetch });
  }
}

export function guidOf(id: number): string {
  return `00000000-0000-4000-8000-${String(id).padStart(12, "0")}`;
}

export function avroRecord(name: string, fields: Readonly<Record<string, unknown>>): object {
  return { type: "record", name, fields: Object.entries(fields).map(([field, type]) => ({ name: field, type })) };
}

export function varint(value: bigint): number[] {
  return value < 128n ? [Number(value)] : [Number(value & 127n) | 128, ...varint(value >> 7n)];
}

/** Integers and strings are written as in Avro, and anything else as the bytes that it lists. */
export function framed(id: number, ...values: readonly (number | bigint | string | Iterable<number>)[]): Buffer {
  const long = (value: bigint): number[] => varint((value << 1n) ^ (value >> 63n));
  const parts = values.flatMap((value) => {
    if (typeof value === "string") return [...long(BigInt(Buffer.byteLength(value))), ...Buffer.from(value)];
    return typeof value === "object" ? [...value] : long(BigInt(value));
  });
  return Buffer.from([0, id >> 24, id >> 16, id >> 8, id, ...parts]);
}
