import { defineQueue, PicoClient, unchecked } from "picomq/client";

export const client = new PicoClient({ url: "http://127.0.0.1:4437", token: process.env.PICO_TOKEN });
export const uploads = defineQueue(client, "uploads", { body: unchecked(), progress: unchecked(), result: unchecked() });
await uploads.ensure();
