/** `pico append --file` and `pico read --save`, against a real node on MinIO. */
import { describe, expect, test } from "bun:test";
import { PicoClient } from "../../../src/client/index.ts";
import { outcomeOf, PayloadRequests } from "../../services/payloads/payload-cluster.ts";
import { describeOnMinio } from "../../support/minio.ts";
import { TEST_MS_MAX, testRoundTrip, useNode } from "./payload-commands.ts";

describeOnMinio("on MinIO", (server) => {
  describe("directly", () => {
    const node = useNode(() => ["--storage", server().uri("/direct")]);
    testRoundTrip(node);

    test(
      "the store rejects a wrong or second upload, and the node an append without one",
      async () => {
        const requests = new PayloadRequests(node.url());
        await requests.create("/raw");
        const reserved = await requests.reserve("/raw", "right");
        expect(reserved.upload.url).toStartWith(`${server().endpoint}/`);
        expect((await requests.upload(reserved, "wrong")).status).toBe(400);
        expect((await requests.upload(reserved, "too long")).status).toBe(403);
        expect(await outcomeOf(requests.append("/raw", reserved.ticket))).toBe("409 payload_missing");
        const digest = { size: 1, sha256: "0".repeat(64) };
        const wrong = new PicoClient({ url: node.url() }).stream("/raw").appendPayload(Uint8Array.of(1), { digest });
        await expect(wrong).rejects.toMatchObject({ code: "payload_mismatch" });
        expect(await requests.records("/raw")).toEqual([]);
        expect((await requests.upload(reserved, "right")).status).toBe(200);
        expect((await requests.upload(reserved, "right")).status).toBe(412);
        expect(await outcomeOf(requests.append("/raw", reserved.ticket))).toBe("200");
        expect(await requests.contents("/raw")).toEqual(["right"]);
      },
      TEST_MS_MAX,
    );
  });

  describe("under another host name than the node uses", () => {
    const publicUrl = () => server().endpoint.replace("127.0.0.1", "localhost");
    const node = useNode(() => ["--storage", server().uri("/public"), "--payload-endpoint", publicUrl()]);
    testRoundTrip(node);

    test(
      "uploads and downloads are signed for that name",
      async () => {
        const requests = new PayloadRequests(node.url());
        await requests.create("/raw");
        const reserved = await requests.reserve("/raw", "right");
        expect(reserved.upload.url).toStartWith(`${publicUrl()}/`);
        expect((await requests.upload(reserved, "right")).status).toBe(200);
        expect(await outcomeOf(requests.append("/raw", reserved.ticket))).toBe("200");
        const [record] = await requests.records("/raw");
        const download = await fetch(`${node.url()}${record?.payload?.url}`);
        expect([new URL(download.url).origin, await download.text()]).toEqual([publicUrl(), "right"]);
        expect((await fetch(download.url.replace("localhost", "127.0.0.1"))).status).toBe(403);
      },
      TEST_MS_MAX,
    );
  });

  describe("through the node", () => {
    const node = useNode(() => ["--storage", server().uri("/through"), "--payload-endpoint", "node"]);
    testRoundTrip(node);

    test(
      "the upload URL is the node's own",
      async () => {
        const requests = new PayloadRequests(node.url());
        await requests.create("/raw");
        const reserved = await requests.reserve("/raw", "right");
        expect(reserved.upload.url).toStartWith(`${node.url()}/_sys/payloads/`);
        expect(await outcomeOf(requests.upload(reserved, "wrong"))).toBe("422 payload_mismatch");
      },
      TEST_MS_MAX,
    );
  });
});
