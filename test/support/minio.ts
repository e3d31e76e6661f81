/** Runs tests against a real MinIO. If it is not installed, they are skipped with the reason, or fail if `CI` is set. */
import { afterAll, beforeAll, describe, test } from "bun:test";
import { isMinioThere, MINIO_CREDENTIALS, MINIO_MISSING, type MinioServer, startMinio } from "../../scripts/minio.ts";

/**
 * Like `describe`, but starts MinIO before the first test and stops it after the last. In between, MinIO's credentials replace
 * the developer's own in this process.
 */
export function describeOnMinio(name: string, define: (server: () => MinioServer) => void): void {
  if (!isMinioThere() && process.env.CI !== undefined) {
    test(`${name}: a MinIO is there`, () => {
      throw new Error(MINIO_MISSING);
    });
    return;
  }
  if (!isMinioThere()) console.log(`skipped: ${name}: ${MINIO_MISSING}`);
  describe.skipIf(!isMinioThere())(name, () => {
    let server: MinioServer | null = null;
    let restore = () => {};
    beforeAll(async () => {
      server = await startMinio();
      restore = setAwsEnvironment(server.environment);
    }, 90_000);
    afterAll(async () => {
      restore();
      await server?.stop();
    }, 30_000);
    define(() => {
      if (server === null) throw new Error("MinIO runs during tests only");
      return server;
    });
  });
}

/** Sets credentials and a region for a fake store. Returns a function that restores the environment. */
export function useTestCredentials(): () => void {
  return setAwsEnvironment({
    AWS_ACCESS_KEY_ID: MINIO_CREDENTIALS.accessKeyId,
    AWS_SECRET_ACCESS_KEY: MINIO_CREDENTIALS.secretAccessKey,
    AWS_REGION: "us-east-1",
    AWS_EC2_METADATA_DISABLED: "true",
    AWS_CONFIG_FILE: "/nonexistent/config",
    AWS_SHARED_CREDENTIALS_FILE: "/nonexistent/credentials",
  });
}

/** Replaces all `AWS_` variables, and any others in `variables`. Returns a function that restores them. */
export function setAwsEnvironment(variables: Readonly<Record<string, string>>): () => void {
  const before = Object.entries(process.env).filter(([name]) => name.startsWith("AWS_") || name in variables);
  for (const [name] of before) delete process.env[name];
  Object.assign(process.env, variables);
  return () => {
    for (const name of Object.keys(variables)) delete process.env[name];
    for (const [name, value] of before) if (value !== undefined) process.env[name] = value;
  };
}
