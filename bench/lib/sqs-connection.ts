/** One connection that sends the requests of the AWS SDK for JavaScript, with their headers and signature, for a small part of its CPU time. */
import { hash, randomUUID } from "node:crypto";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { deriveSigningKey, SIGV4_ALGORITHM, signatureOf, signedHeadersOf } from "../../src/lib/encoding/sigv4.ts";
import type { SqsKeys } from "../../src/services/auth/sqs-keys.ts";
import type { Json } from "../../test/api/sqs/support/raw-client.ts";

const USER_AGENT = "aws-sdk-js/3.900.0 ua/2.1 os/linux#6.8.0 lang/js md/nodejs#24.9.0 api/sqs#3.900.0 m/N,E,e";
const END_OF_HEAD = "\r\n\r\n";

export class SqsConnection implements Disposable {
  #signing: { readonly scope: string; readonly key: Uint8Array } | null = null;
  #received = "";
  #pending: PromiseWithResolvers<string> | null = null;

  private constructor(
    private readonly socket: Socket,
    private readonly host: string,
    private readonly keys: SqsKeys,
  ) {
    // The benchmark's messages are ASCII, so a character is a byte.
    socket.setEncoding("latin1");
    socket.on("data", (text: string) => this.#onText(text));
    socket.on("error", (error) => this.#pending?.reject(error));
    socket.on("close", () => this.#pending?.reject(new Error(`${host} closed the connection`)));
  }

  static async open(url: string, keys: SqsKeys): Promise<SqsConnection> {
    const { host, hostname, port } = new URL(url);
    const socket = connect({ host: hostname, port: Number(port), noDelay: true });
    await once(socket, "connect");
    return new SqsConnection(socket, host, keys);
  }

  /** Throws unless the action succeeds. Make one call at a time. */
  async call(action: string, input: object): Promise<Json> {
    this.#pending = Promise.withResolvers();
    this.socket.write(this.#requestOf(action, JSON.stringify(input)));
    return JSON.parse((await this.#pending.promise) || "{}");
  }

  [Symbol.dispose](): void {
    this.socket.destroy();
  }

  #requestOf(action: string, body: string): string {
    const time = new Date().toISOString().replace(/[-:]|\.\d+/g, "");
    const scope = `${time.slice(0, 8)}/us-east-1/sqs/aws4_request`;
    if (this.#signing?.scope !== scope) this.#signing = { scope, key: deriveSigningKey(this.keys.secretAccessKey, scope) };
    const bodySha256 = hash("sha256", body);
    const headers: [string, string][] = [
      ["amz-sdk-invocation-id", randomUUID()],
      ["amz-sdk-request", "attempt=1; max=3"],
      ["content-length", String(body.length)],
      ["content-type", "application/x-amz-json-1.0"],
      ["host", this.host],
      ["x-amz-content-sha256", bodySha256],
      ["x-amz-date", time],
      ["x-amz-target", `AmazonSQS.${action}`],
      ["x-amz-user-agent", "aws-sdk-js/3.900.0"],
      ["x-amzn-query-mode", "true"],
    ];
    const signature = signatureOf(this.#signing.key, { method: "POST", path: "/", query: "", headers, bodySha256, time, scope });
    const fields = `Credential=${this.keys.accessKeyId}/${scope}, SignedHeaders=${signedHeadersOf(headers)}, Signature=${signature.toHex()}`;
    headers.push(["authorization", `${SIGV4_ALGORITHM} ${fields}`], ["user-agent", USER_AGENT], ["connection", "keep-alive"]);
    return `POST / HTTP/1.1\r\n${headers.map(([name, value]) => `${name}: ${value}`).join("\r\n")}${END_OF_HEAD}${body}`;
  }

  #onText(text: string): void {
    this.#received += text;
    const headLength = this.#received.indexOf(END_OF_HEAD);
    if (headLength === -1) return;
    const head = this.#received.slice(0, headLength);
    const body = this.#received.slice(headLength + END_OF_HEAD.length);
    if (body.length < Number(/^content-length: (\d+)/im.exec(head)?.[1] ?? 0)) return;
    this.#received = "";
    if (head.startsWith("HTTP/1.1 2")) this.#pending?.resolve(body);
    else this.#pending?.reject(new Error(`${this.host} responded with ${head.split("\r\n")[0]}: ${body}`));
  }
}
