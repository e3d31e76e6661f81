/** Serves the page and the routes. The routes take a `Request` and return a `Response`, so only this file depends on Hono. */
import { serve } from "@hono/node-server";
import { serveStatic } from "@hono/node-server/serve-static";
import { Hono } from "hono";
import { bodyLimit } from "hono/body-limit";
import { resumeAgent, startAgent, stopAgent } from "./routes/agent";
import { resumeAnswer, startAnswer, stopAnswer } from "./routes/chat";
import { checkHealth } from "./routes/health";
import { listMessages } from "./routes/messages";

const PORT = Number(process.env.PORT ?? 3000);
const BODY_BYTES_MAX = 100_000;

const app = new Hono();
app.use(bodyLimit({ maxSize: BODY_BYTES_MAX }));

app.post("/api/chat/:id", ({ req }) => startAnswer(req.raw, req.param("id")));
app.get("/api/chat/:id/stream", ({ req }) => resumeAnswer(req.raw, req.param("id")));
app.post("/api/chat/:id/stop", ({ req }) => stopAnswer(req.raw, req.param("id")));

app.post("/api/agent/:id", ({ req }) => startAgent(req.raw, req.param("id")));
app.get("/api/agent/:id/stream", ({ req }) => resumeAgent(req.raw, req.param("id")));
app.post("/api/agent/:id/stop", ({ req }) => stopAgent(req.raw, req.param("id")));

app.get("/api/messages/:id", ({ req }) => listMessages(req.raw, req.param("id")));
app.get("/api/health", checkHealth);

app.get("/", (context) => context.redirect("/chat"));
app.get("/page.js", serveStatic({ path: "dist/page.js" }));
for (const route of ["/chat", "/agent"]) {
  app.get(route, (context) => context.redirect(`${route}/${crypto.randomUUID()}`));
  app.get(`${route}/:id`, serveStatic({ path: "index.html" }));
}

app.onError((error, context) => {
  if ("getResponse" in error) return error.getResponse();
  console.error(error);
  return context.text("The chat is unavailable. Try again in a moment.", 503);
});

// The example has no users, so it listens only on this machine.
serve({ fetch: app.fetch, hostname: "127.0.0.1", port: PORT }, ({ port }) => console.log(`open http://127.0.0.1:${port}`));
