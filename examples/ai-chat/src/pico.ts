import { PicoClient } from "picomq-client";

export const pico = new PicoClient({ url: process.env.PICO_ENDPOINT ?? "http://127.0.0.1:4437", token: process.env.PICO_TOKEN });

/** The client retries an append only if it has a producer's stamp, with which the server stores it once. */
export function appendOnce(stream: string, values: readonly unknown[]): Promise<unknown> {
  const records = values.map((value) => JSON.stringify(value));
  return pico.stream(stream).append(records, { create: true, producer: { id: crypto.randomUUID(), epoch: 0, seq: 0 } });
}
