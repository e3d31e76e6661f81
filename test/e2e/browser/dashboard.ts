/**
 * A running node and real browser pages on its dashboard. Each page is monitored for cross-origin requests, browser errors and
 * execution of stored data; `violations` collects the first two.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Browser, BrowserContext, BrowserContextOptions, Page } from "playwright-core";
import { launchLightChromium } from "../../support/chromium.ts";
import { eventually } from "../../support/eventually.ts";
import { freePorts, type NodeOptions, NodeProcess, type Ports } from "../cluster/node-process.ts";
import { program } from "../cluster/test-node.ts";
import { loadAsBundle } from "./bundle.ts";

/** The default timeout for waits, generous enough for a busy machine. */
const WAIT_MS_MAX = 90_000;

/** Forbidden behaviour observed on the pages. */
export interface Violations {
  /** Requests to any origin other than the node's admin listener. */
  readonly crossOriginRequests: string[];
  /** Violations of the content security policy, uncaught and logged errors, dialogs. Disposal throws if there are any. */
  readonly errors: string[];
}

/** The global variable that an injected script would set. */
export const CANARY = "picoCanary";
/** An XSS payload that breaks out of an attribute and runs a script. */
export const HOSTILE = `"><img src=x onerror="window.${CANARY}=1"><script>window.${CANARY}=1</script>`;

/** Logs an error for a value that was not meant for display, however briefly a page shows it. Swagger UI has such class names. */
const REPORT_UNFORMATTED_VALUES = String.raw`location.pathname === "/docs" || new MutationObserver((changes) => {
  for (const { type, target, addedNodes } of changes) {
    for (const node of type === "childList" ? addedNodes : [target]) {
      const found = /\[object \w+\]|\bundefined\b|\bNaN/.exec(node.outerHTML ?? node.textContent);
      if (found !== null) console.error("the page shows " + found.input.substring(found.index - 80, found.index + 40));
    }
  }
}).observe(document, { subtree: true, childList: true, characterData: true, attributeFilter: ["aria-label", "title", "href"] })`;

/** A launch takes longer than most tests, and sessions share nothing. The browser ends with the test process, when its pipe is closed. */
let sharedBrowser: Browser | null = null;

export class Dashboard implements AsyncDisposable {
  readonly violations: Violations = { crossOriginRequests: [], errors: [] };
  readonly #options: NodeOptions;
  readonly #directory: string;
  readonly #contexts: BrowserContext[] = [];
  readonly #expectedFailures: RegExp[] = [];
  #node: NodeProcess;
  #hasOpenedPage = false;

  private constructor(
    readonly ports: Ports,
    readonly browser: Browser,
    directory: string,
    options: NodeOptions,
    node: NodeProcess,
  ) {
    this.#directory = directory;
    this.#options = options;
    this.#node = node;
  }

  /** A script calls it last, because the browser would keep its process running. */
  static async closeBrowser(): Promise<void> {
    await sharedBrowser?.close();
  }

  static async start(given: Pick<NodeOptions, "flags" | "environment"> = {}): Promise<Dashboard> {
    const directory = mkdtempSync(join(tmpdir(), "pico-dashboard-"));
    const ports = await freePorts();
    if (sharedBrowser?.isConnected() !== true) sharedBrowser = await launchLightChromium();
    const browser = sharedBrowser;
    if (browser === null) throw new Error("Chromium is not installed");
    const options = { program, dataDirectory: join(directory, "data"), ports, logPath: join(directory, "log"), ...given };
    return new Dashboard(ports, browser, directory, options, await NodeProcess.start(options));
  }

  get adminUrl(): string {
    return `http://127.0.0.1:${this.ports.admin}`;
  }

  get picoUrl(): string {
    return `http://127.0.0.1:${this.ports.pico}`;
  }

  get durableStreamsUrl(): string {
    return `http://127.0.0.1:${this.ports.durableStreams}`;
  }

  get node(): NodeProcess {
    return this.#node;
  }

  /** Creates a fresh browser session with empty storage. */
  async newContext(options: BrowserContextOptions = {}): Promise<BrowserContext> {
    // Without a GPU, an endless animation takes a tenth of a core.
    const context = await this.browser.newContext({ viewport: { width: 1280, height: 860 }, reducedMotion: "reduce", ...options });
    context.setDefaultTimeout(WAIT_MS_MAX);
    await context.addInitScript({
      content: "addEventListener('securitypolicyviolation', (e) => console.error('policy: ' + e.violatedDirective + ' ' + e.blockedURI))",
    });
    await context.addInitScript({ content: REPORT_UNFORMATTED_VALUES });
    this.#contexts.push(context);
    return context;
  }

  /** Opens a monitored page at `#…`. The first one loads the node's own modules, and later ones a bundle of them. */
  async open(hash: string, context?: BrowserContext): Promise<Page> {
    const page = await (context ?? (await this.newContext())).newPage();
    this.#watch(page);
    if (this.#hasOpenedPage) await loadAsBundle(page, this.adminUrl);
    this.#hasOpenedPage = true;
    await page.goto(`${this.adminUrl}/${hash}`);
    return page;
  }

  /** Allows the failed requests that a test provokes. A pattern sees the console's message, which has the status, and then the URL. */
  expectFailures(...patterns: readonly RegExp[]): void {
    this.#expectedFailures.push(...patterns);
  }

  /** Closes every session and its pages. */
  async closePages(): Promise<void> {
    for (const context of this.#contexts.splice(0)) await context.close();
  }

  /** Kills the node with SIGKILL, without notifying the page. */
  async kill(): Promise<void> {
    this.expectFailures(/net::ERR_/, /status of 503/);
    await this.#node.kill();
  }

  /** Starts the node again on the same ports and data. */
  async restart(): Promise<void> {
    this.#node = await NodeProcess.start(this.#options);
  }

  /** Returns true if any part of an XSS payload became markup or ran. */
  async hasRun(page: Page): Promise<boolean> {
    return page.evaluate(`"${CANARY}" in globalThis || document.querySelector("img, [onerror], body script") !== null`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.closePages();
    if (!this.#node.hasExited) await this.#node.stop();
    rmSync(this.#directory, { recursive: true, force: true });
    if (this.violations.errors.length > 0) throw new Error(`errors in the browser:\n${[...new Set(this.violations.errors)].join("\n")}`);
  }

  #watch(page: Page): void {
    const { crossOriginRequests, errors } = this.violations;
    page.on("request", (request) => {
      if (new URL(request.url()).origin !== this.adminUrl) crossOriginRequests.push(request.url());
    });
    page.on("websocket", (socket) => crossOriginRequests.push(socket.url()));
    page.on("pageerror", (error) => errors.push(String(error.stack ?? error)));
    page.on("dialog", (dialog) => {
      errors.push(`dialog: ${dialog.message()}`);
      void dialog.dismiss();
    });
    page.on("console", (message) => {
      if (message.type() !== "error") return;
      const text = `${message.text()} ${message.location().url}`;
      const isExpected = text.startsWith("Failed to load resource") && this.#expectedFailures.some((pattern) => pattern.test(text));
      if (!isExpected) errors.push(text);
    });
  }
}

/** Waits until an expression is true in the page. The Content-Security-Policy blocks Playwright's `waitForFunction`. */
export async function untilInPage(page: Page, expression: string): Promise<void> {
  await eventually(expression, () => page.evaluate<boolean>(expression), WAIT_MS_MAX);
}
