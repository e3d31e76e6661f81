/** Launches Debian's Chromium for suites that need a real browser. Only the pages under test may use the network. */
import { existsSync } from "node:fs";
import { type Browser, chromium } from "playwright-core";
import { closeSuite } from "./test-report.ts";

export const CHROMIUM_PATH = process.env.PICO_TEST_CHROMIUM ?? "/usr/bin/chromium";
/** The same engine without the browser's own interface, which takes CPU time for every page. */
const HEADLESS_SHELL_PATH = "/usr/bin/chromium-headless-shell";

/** Playwright disables these. Chromium reads only the last `--disable-features`, so ours must repeat them. */
const FEATURES_DISABLED_BY_PLAYWRIGHT = [
  "AimEnabled",
  "AvoidCorsURLLoaderRestartOnRedirect",
  "AvoidUnnecessaryBeforeUnloadCheckSync",
  "DestroyProfileOnBrowserClose",
  "HttpsFirstBalancedModeAutoEnable",
  "HttpsUpgrades",
  "LensOverlay",
  "MediaRouter",
  "NetworkTimeServiceQuerying",
  "OptimizationHints",
  "PaintHolding",
  "PreconnectToSearch",
  "ThirdPartyStoragePartitioning",
];

/** For every session, these prepare the address bar's popups and a spare process, which takes more CPU time than most tests. */
const PRELOADING_FEATURES = ["PreloadTopChromeWebUI", "SpareRendererForSitePerProcess", "WebUIOmniboxAimPopup", "WebUIOmniboxPopup"];

const FLAGS = [
  "--no-sandbox",
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
  `--disable-features=${[...FEATURES_DISABLED_BY_PLAYWRIGHT, ...PRELOADING_FEATURES].join(",")}`,
];

/** Launches Chromium with any extra flags. Returns null if it is not installed. */
export async function launchChromium(flags: readonly string[] = []): Promise<Browser | null> {
  return existsSync(CHROMIUM_PATH) ? chromium.launch({ executablePath: CHROMIUM_PATH, args: [...FLAGS, ...flags] }) : null;
}

/**
 * For suites that open many pages. Launches the headless shell if it is installed and no other browser is selected, and else Chromium.
 * Either has its back/forward cache, which every user has, but which Playwright turns off.
 */
export async function launchLightChromium(): Promise<Browser | null> {
  const isShellUsable = process.env.PICO_TEST_CHROMIUM === undefined && existsSync(HEADLESS_SHELL_PATH);
  const executablePath = isShellUsable ? HEADLESS_SHELL_PATH : CHROMIUM_PATH;
  if (!existsSync(executablePath)) return null;
  return chromium.launch({ executablePath, args: [...FLAGS, "--enable-bfcache"], ignoreDefaultArgs: ["--disable-back-forward-cache"] });
}

/** Ends a suite that found no Chromium: fails if `CI` is set, and otherwise skips with the reason. Returns the exit code. */
export function closeWithoutChromium(): number {
  const isRequired = process.env.CI !== undefined;
  console.log(
    `no Chromium at ${CHROMIUM_PATH}: ${isRequired ? "required here" : "skipped"}; apt-get install chromium, or PICO_TEST_CHROMIUM=PATH`,
  );
  return closeSuite(0, isRequired ? 1 : 0, isRequired ? 0 : 1);
}
