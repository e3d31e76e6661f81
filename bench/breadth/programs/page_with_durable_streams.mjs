/** A page that prints the events of a stream. */
import { stream } from "@durable-streams/client";

const response = await stream({ url: globalThis.location.hash.slice(1), live: false });
for await (const event of response.jsonStream()) console.log(JSON.stringify(event));
