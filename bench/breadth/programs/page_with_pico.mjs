/** A page that prints the events of a stream. */
import { openStream } from "picomq/client";

const { origin, pathname } = new URL(globalThis.location.hash.slice(1));
for await (const record of openStream(pathname, { url: origin }).records({ live: "off" })) console.log(record.text());
