/**
 * A real API server of Kubernetes, which validates and stores resources. Nothing acts on them. Never add the kubelet that comes with the
 * package: it changes the kernel's settings for the whole machine.
 */
import { join } from "node:path";
import { installCondaPackages } from "../install.ts";
import type { Sandbox } from "../sandbox.ts";
import type { Shell } from "../shell.ts";

const PACKAGES = ["kubernetes-server=1.34", "kubernetes-client=1.34", "etcd"];
const ETCD_URL = "http://127.0.0.1:2379";
const SERVER_FLAGS = [
  `--etcd-servers=${ETCD_URL} --cert-dir=certificates --token-auth-file=users.csv --service-cluster-ip-range=10.96.0.0/24`,
  // The reconciler of the server's own Service rejects a loopback address.
  "--bind-address=127.0.0.1 --advertise-address=127.0.0.1 --endpoint-reconciler-type=none",
  "--service-account-issuer=https://127.0.0.1:6443 --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key",
];

/** Returns a shell whose `kubectl` uses the server. */
export async function startApiServer(sandbox: Sandbox): Promise<Shell> {
  const shell = sandbox.shell.withPrograms(join(await installCondaPackages("kubernetes", PACKAGES), "bin"));
  const token = crypto.randomUUID();
  await shell.run(`
    openssl genrsa -out accounts.key 2048
    echo '${token},admin,admin,system:masters' > users.csv
    kubectl config set-cluster test --server=https://127.0.0.1:6443 --certificate-authority=certificates/apiserver.crt
    kubectl config set-credentials admin --token=${token}
    kubectl config set-context test --cluster=test --user=admin
    kubectl config use-context test`);
  await sandbox.start("etcd", `etcd --data-dir=etcd --listen-client-urls=${ETCD_URL} --advertise-client-urls=${ETCD_URL}`, shell);
  await sandbox.start("api-server", `kube-apiserver ${SERVER_FLAGS.join(" ")}`, shell);
  await shell.waitUntil(
    `curl --fail --silent --show-error --cacert certificates/apiserver.crt --oauth2-bearer ${token} https://127.0.0.1:6443/readyz`,
  );
  return shell;
}
