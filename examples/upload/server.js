import Bun from "bun";
import { client, uploads } from "./uploads.js";

Bun.serve({
  hostname: "127.0.0.1",
  port: 3000,
  routes: {
    "/": () => new Response(Bun.file("index.html")),
    "/jobs": { POST: async (request) => new Response(await uploads.send(await request.text())) },
    "/jobs/:ref": async ({ params }) => {
      // A reference is not a secret, so check here that the job is this user's.
      const { url } = await client.signedUrl(await uploads.job(params.ref).outputStream());
      return new Response(url);
    },
  },
});
