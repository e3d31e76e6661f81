/** Runs a real reverse proxy in front of a node, with its package's default or introductory settings. The caller must close it. */
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "../../../scripts/free-port.ts";

export const PROXY_KINDS = ["nginx", "haproxy", "caddy"] as const;
export type ProxyKind = (typeof PROXY_KINDS)[number];

/** Where Debian's packages put them. */
const PROGRAMS: Readonly<Record<ProxyKind, string>> = {
  nginx: "/usr/sbin/nginx",
  haproxy: "/usr/sbin/haproxy",
  caddy: "/usr/bin/caddy",
};
/** Long enough for a busy machine. */
const START_MS_MAX = 30_000;

export interface ProxyOptions {
  readonly targetPort: number;
  /** The proxy closes a response that is idle for longer. Caddy has no such limit. */
  readonly silenceSecondsMax: number;
  /** nginx only: cache responses as their headers allow. */
  readonly hasCache?: boolean;
  /** nginx only: the cache does not convert HEAD to GET. */
  readonly keepsHead?: boolean;
}

interface ProxySetup extends ProxyOptions {
  readonly port: number;
  readonly directory: string;
}

export function isInstalled(kind: ProxyKind): boolean {
  return existsSync(PROGRAMS[kind]);
}

export class ReverseProxy {
  readonly url: string;
  readonly #directory: string;
  readonly #child: Bun.Subprocess;

  private constructor(url: string, directory: string, child: Bun.Subprocess) {
    this.url = url;
    this.#directory = directory;
    this.#child = child;
  }

  static async start(kind: ProxyKind, options: ProxyOptions): Promise<ReverseProxy> {
    const port = await freePort();
    const texts = { nginx: nginxText, haproxy: haproxyText, caddy: caddyText };
    return ReverseProxy.startWith(kind, port, (directory) => texts[kind]({ ...options, port, directory }));
  }

  /** Runs the proxy with the caller's configuration, which must listen on `port` and keep its files in `directory`. */
  static async startWith(kind: ProxyKind, port: number, configure: (directory: string) => string): Promise<ReverseProxy> {
    const directory = mkdtempSync(join(tmpdir(), `pico-${kind}-`));
    const args = prepare(kind, directory, configure(directory));
    // Caddy stores its state under the home directory.
    const env = { ...process.env, HOME: directory, XDG_DATA_HOME: directory, XDG_CONFIG_HOME: directory };
    const child = Bun.spawn([PROGRAMS[kind], ...args], { env, cwd: directory, stdio: ["ignore", "ignore", "pipe"] });
    const errors = child.stderr.text();
    const proxy = new ReverseProxy(`http://127.0.0.1:${port}`, directory, child);
    if (await proxy.#listens(port)) return proxy;
    await proxy.close();
    throw new Error(`${kind} does not listen on ${port}: ${await errors}`);
  }

  async close(): Promise<void> {
    this.#child.kill("SIGTERM");
    await this.#child.exited;
    rmSync(this.#directory, { recursive: true, force: true });
  }

  async #listens(port: number): Promise<boolean> {
    const startedAtMs = performance.now();
    while (this.#child.exitCode === null && performance.now() - startedAtMs < START_MS_MAX) {
      if (await accepts(port)) return true;
      await Bun.sleep(20);
    }
    return false;
  }
}

function accepts(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, "127.0.0.1");
    socket.once("connect", () => {
      socket.destroy();
      resolve(true);
    });
    socket.once("error", () => resolve(false));
  });
}

/** Writes the configuration, and returns the arguments that run the proxy with it in the foreground. */
function prepare(kind: ProxyKind, directory: string, configuration: string): string[] {
  const path = join(directory, kind === "caddy" ? "Caddyfile" : `${kind}.conf`);
  writeFileSync(path, configuration);
  if (kind === "nginx") mkdirSync(join(directory, "temp"));
  const args = {
    nginx: ["-e", "stderr", "-p", directory, "-c", path],
    haproxy: ["-db", "-f", path],
    caddy: ["run", "--config", path, "--adapter", "caddyfile"],
  };
  return args[kind];
}

/** Compression is on, as in Debian's `nginx.conf`, and for all types, to check that it does not buffer event streams. */
function nginxText({ port, targetPort, silenceSecondsMax, directory, hasCache, keepsHead }: ProxySetup): string {
  const head = keepsHead ? "proxy_cache_convert_head off; proxy_cache_key $scheme$proxy_host$request_uri$request_method;" : "";
  const cache = hasCache ? `proxy_cache streams; proxy_cache_revalidate on; ${head}` : "";
  const http = `
      ${hasCache ? `proxy_cache_path ${directory}/cache keys_zone=streams:1m;` : ""}
      gzip on;
      gzip_types *;
      gzip_proxied any;
      gzip_min_length 1;
      server {
        listen 127.0.0.1:${port};
        location / {
          proxy_pass http://127.0.0.1:${targetPort};
          proxy_read_timeout ${silenceSecondsMax}s;
          ${cache}
        }
      }`;
  return wholeNginxText(directory, http);
}

/** Returns a configuration with these directives in its `http` block. */
export function wholeNginxText(directory: string, http: string): string {
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) => `${name}_temp_path ${directory}/temp/${name};`);
  return `
    daemon off;
    ${process.getuid?.() === 0 ? "user root;" : ""}
    pid ${directory}/nginx.pid;
    events {}
    http {
      access_log off;
      ${temporary.join("\n")}
      ${http}
    }`;
}

function haproxyText({ port, targetPort, silenceSecondsMax }: ProxySetup): string {
  return `
defaults
  mode http
  timeout connect 5s
  timeout client ${silenceSecondsMax}s
  timeout server ${silenceSecondsMax}s
frontend front
  bind 127.0.0.1:${port}
  compression algo gzip
  default_backend back
backend back
  server node 127.0.0.1:${targetPort}
`;
}

function caddyText({ port, targetPort }: ProxySetup): string {
  return `
{
  admin off
  auto_https off
}
http://127.0.0.1:${port} {
  encode gzip
  reverse_proxy 127.0.0.1:${targetPort}
}
`;
}
