/**
 * Uses the SDK to resolve the endpoint and signing scope from the config, the environment (`AWS_REGION`,
 * `AWS_ENDPOINT_URL_S3`, ...) and the profile. Sends no request.
 */
import { HeadObjectCommand, S3Client } from "@aws-sdk/client-s3";
import { type S3Config, supportsSubdomains } from "./config.ts";
import type { CredentialProvider } from "./credentials.ts";
import { S3_CONTROL_SOCKETS_MAX } from "./limits.ts";

/** The fallback for self-hosted stores, which have no regions. */
const REGION_DEFAULT = "us-east-1";

/** The URL and signing scope of object requests. */
export interface ObjectEndpoint {
  /** Includes the bucket. Has no trailing slash. */
  readonly url: URL;
  readonly region: string;
  readonly service: string;
}

/** Throws if the environment variables or profile are unusable. */
export async function openClient(
  config: S3Config,
  credentials: CredentialProvider,
): Promise<{ readonly client: S3Client; readonly objects: ObjectEndpoint }> {
  const region = await regionOf(config);
  const client = makeClient(config, region, config.isPathStyle === true, credentials);
  const objects = await findObjectEndpoint(client, config);
  const { hostname } = objects.url;
  const isVirtualHosted = hostname.startsWith(`${config.bucket}.`);
  if (config.isPathStyle !== null || !isVirtualHosted || supportsSubdomains(hostname.slice(config.bucket.length + 1)))
    return { client, objects };
  client.destroy();
  return openClient({ ...config, isPathStyle: true }, credentials);
}

function makeClient(config: S3Config, region: string, forcePathStyle: boolean, credentials: CredentialProvider): S3Client {
  return new S3Client({
    region,
    credentials,
    forcePathStyle,
    ...(config.endpoint === null ? {} : { endpoint: config.endpoint }),
    ...(config.isExpress ? {} : { disableS3ExpressSessionAuth: true }),
    // `retry.ts` handles all retries and timeouts. Optional checksums are off because some vendors reject ones that they do not know.
    maxAttempts: 1,
    requestChecksumCalculation: "WHEN_REQUIRED",
    responseChecksumValidation: "WHEN_REQUIRED",
    requestHandler: { httpAgent: { maxSockets: S3_CONTROL_SOCKETS_MAX }, httpsAgent: { maxSockets: S3_CONTROL_SOCKETS_MAX } },
  });
}

/** Returns the region from the config, else from the environment or profile, else the default. */
async function regionOf({ region }: S3Config): Promise<string> {
  if (region !== null) return region;
  const probe = new S3Client({});
  try {
    return await probe.config.region();
  } catch {
    return REGION_DEFAULT;
  } finally {
    probe.destroy();
  }
}

/** Lets the SDK build an object request, and intercepts it before it is sent. */
async function findObjectEndpoint(client: S3Client, { bucket }: S3Config): Promise<ObjectEndpoint> {
  const key = "k";
  let found: ObjectEndpoint | null = null;
  const command = new HeadObjectCommand({ Bucket: bucket, Key: key });
  command.middlewareStack.add(
    (_, context) => async (args) => {
      const { protocol, hostname, port, path } = args.request as { protocol: string; hostname: string; port?: number; path: string };
      const scheme = context.endpointV2?.properties?.authSchemes?.[0];
      found = {
        url: new URL(`${protocol}//${hostname}${port === undefined ? "" : `:${port}`}${path.slice(0, -`/${key}`.length)}`),
        region: scheme?.signingRegion ?? (await client.config.region()),
        service: scheme?.signingName ?? "s3",
      };
      return { response: {}, output: { $metadata: {} } };
    },
    { step: "build", priority: "low", name: "keepObjectEndpoint" },
  );
  await client.send(command);
  if (found === null) throw new Error("the SDK did not resolve an endpoint");
  return found;
}
