/** Serves the page of docs/guides/user-streams.md. */
import { join } from "node:path";
import type { Page } from "playwright-core";
import { readShipped } from "../../deploy/deploy-files.ts";
import { ROOT } from "../../services/auth/secure-cluster.ts";
import { program } from "../cluster/test-node.ts";
import type { Dashboard } from "./dashboard.ts";

const GUIDE = readShipped("docs/guides/user-streams.md");
const ROOT_DIRECTORY = join(import.meta.dir, "../../..");

export interface NotesPageOptions {
  readonly issuer: string;
  readonly clientId: string;
  /** The settings of `UserManager` that the guide lists for the provider. */
  readonly settings?: Readonly<Record<string, unknown>>;
  /** @default any free one */
  readonly port?: number;
}

/** Also issues the guide's token on the node. */
export async function serveNotesPage(node: Dashboard, options: NotesPageOptions): Promise<Bun.Server<undefined>> {
  const { issuer, clientId, settings = {}, port = 0 } = options;
  const issue = /^pico (admin tokens issue .*)$/m.exec(blockOf("sh"))?.[1] ?? "";
  const command = [...program, ...issue.replaceAll("'", "").split(" "), "--admin-endpoint", node.adminUrl];
  const exitCode = await Bun.spawn(command, { env: { ...process.env, PICO_TOKEN: ROOT }, stdout: "ignore" }).exited;
  if (exitCode !== 0) throw new Error(`pico ${issue} has exited with ${exitCode}`);

  const script = await bundle(
    blockOf("js notes.js")
      .replace("https://login.example.com/realms/main", issuer)
      .replace('client_id: "notes"', `client_id: "${clientId}", ...${JSON.stringify(settings)}`)
      .replace("http://127.0.0.1:4437", node.picoUrl),
  );
  const serve = (body: string, type: string) => new Response(body, { headers: { "content-type": type } });
  return Bun.serve({
    hostname: "127.0.0.1",
    port,
    routes: { "/": serve(blockOf("html index.html"), "text/html"), "/notes.js": serve(script, "text/javascript") },
  });
}

/** Returns all the notes that the page then shows. */
export async function addNote(page: Page, note: string): Promise<string[]> {
  await page.waitForFunction("window.form?.onsubmit");
  await page.getByLabel("Note").fill(note);
  await page.getByRole("button", { name: "Add" }).click();
  await page.getByRole("listitem").getByText(note).waitFor();
  await page.waitForFunction('form.note.value === ""');
  return page.getByRole("listitem").allTextContents();
}

function blockOf(label: string): string {
  const code = new RegExp(`^\`\`\`${label}\\n(.*?)^\`\`\`$`, "ms").exec(GUIDE)?.[1];
  if (code === undefined) throw new Error(`the guide has no block ${label}`);
  return code;
}

async function bundle(script: string): Promise<string> {
  const entry = join(ROOT_DIRECTORY, "notes.js");
  const code = script.replace('"picomq-client"', '"./src/client/index.ts"');
  const { outputs } = await Bun.build({ entrypoints: [entry], files: { [entry]: code }, target: "browser" });
  return (await outputs[0]?.text()) ?? "";
}
