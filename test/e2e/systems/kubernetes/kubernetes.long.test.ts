/** Follows the guide to Kubernetes against a real API server. No pod runs. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ROOT } from "../../../../scripts/test-files.ts";
import { readShipped } from "../../../deploy/deploy-files.ts";
import { documentedBlock, fillIn } from "../documented-commands.ts";
import { describeAsRoot, SET_UP_MS_MAX, SYSTEM_TEST_MS_MAX } from "../requirements.ts";
import { Sandbox } from "../sandbox.ts";
import type { Shell } from "../shell.ts";
import { startApiServer } from "./api-server.ts";

setDefaultTimeout(SYSTEM_TEST_MS_MAX);

const PAGE = "docs/operate/kubernetes.md";
const APPLY = "kubectl apply --warnings-as-errors --kustomize manifests";

/** A definition of one of KEDA's kinds that accepts any fields. */
function standInDefinition(kind: string): object {
  const plural = `${kind.toLowerCase()}s`;
  const schema = { openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true } };
  const versions = [{ name: "v1alpha1", served: true, storage: true, schema }];
  return {
    apiVersion: "apiextensions.k8s.io/v1",
    kind: "CustomResourceDefinition",
    metadata: { name: `${plural}.keda.sh` },
    spec: { group: "keda.sh", scope: "Namespaced", names: { kind, plural }, versions },
  };
}

describeAsRoot("the Kubernetes manifests", ["ip", "curl", "openssl", "micromamba"], () => {
  let sandbox: Sandbox;
  let shell: Shell;

  beforeAll(async () => {
    sandbox = await Sandbox.create();
    shell = await startApiServer(sandbox);
    cpSync(join(ROOT, "deploy/kubernetes"), join(sandbox.directory, "manifests"), { recursive: true });
    writeFileSync(join(sandbox.directory, "storage.env"), documentedBlock(PAGE, "storage"));
    // This block is indented, as an item of a list.
    const install = /^ {3}```sh\n(.*?)^ {3}```/ms.exec(readShipped(PAGE))?.[1] ?? "";
    await shell.run(fillIn(install, { "PATH/TO/deploy/kubernetes": "manifests" }));
    // In a cluster, a controller creates it.
    await shell.run("kubectl -n pico create serviceaccount default");
  }, SET_UP_MS_MAX);
  afterAll(() => sandbox[Symbol.asyncDispose]());

  async function get(resource: string) {
    return JSON.parse(await shell.run(`kubectl -n pico get ${resource} --output json`));
  }

  function create(resource: object, flags = ""): Promise<string> {
    writeFileSync(join(sandbox.directory, "resource.json"), JSON.stringify(resource));
    return shell.run(`kubectl -n pico create ${flags} --filename resource.json`);
  }

  /** The namespace's security level is enforced on pods, and not on their templates. */
  function admitPod(spec: object): Promise<string> {
    return create({ apiVersion: "v1", kind: "Pod", metadata: { name: "trial" }, spec }, "--dry-run=server");
  }

  async function applyWith(changes: Readonly<Record<string, string>>): Promise<void> {
    const path = join(sandbox.directory, "manifests/kustomization.yaml");
    writeFileSync(path, fillIn(readFileSync(path, "utf8"), changes));
    await shell.run(APPLY);
  }

  test("the namespace admits a node's pod, and rejects one without its confinement", async () => {
    const pod = (await get("statefulset/pico")).spec.template.spec;
    expect(await admitPod(pod)).toContain("created");
    await expect(admitPod({ ...pod, securityContext: {} })).rejects.toThrow("violates PodSecurity");
  });

  test("with TLS and backups, both kinds of pod are admitted and mount the authority of Postgres", async () => {
    await shell.run(`cp certificates/apiserver.crt postgres-ca.pem\n${documentedBlock(PAGE, "authority")}`);
    await applyWith({ "# - backup.yaml": "- backup.yaml", "# patches:\n#   - path": "patches:\n  - path" });
    for (const owner of [await get("statefulset/pico"), (await get("cronjob/pico-backup")).spec.jobTemplate]) {
      const pod = owner.spec.template.spec;
      expect(await admitPod(pod)).toContain("created");
      expect(pod.containers[0].volumeMounts).toContainEqual(expect.objectContaining({ name: "postgres-ca" }));
      const volume = pod.volumes.find(({ name }: { name: string }) => name === "postgres-ca");
      expect(Object.keys((await get(`configmap/${volume.configMap.name}`)).data)).toEqual(["ca.crt"]);
    }
  });

  test("an apply undoes kubectl scale, and the kustomization changes the number of nodes without restarting any", async () => {
    await shell.run(`kubectl -n pico scale statefulset/pico --replicas=4\n${APPLY}`);
    const before = (await get("statefulset/pico")).spec;
    expect(before.replicas).toBe(3);
    await applyWith({ "count: 3": "count: 5" });
    expect((await get("statefulset/pico")).spec).toEqual({ ...before, replicas: 5 });
  });

  test("the workers are admitted, find their tokens, and stay at zero through an apply", async () => {
    const definitions = process.env.PICO_TEST_KEDA_CRDS;
    if (definitions === undefined) {
      for (const kind of ["ScaledObject", "TriggerAuthentication"]) await create(standInDefinition(kind));
    } else {
      await shell.run(`kubectl create --filename '${definitions}'`);
    }
    await shell.waitUntil("kubectl get scaledobjects,triggerauthentications");
    const variables = { WORKER_TOKEN: "for-worker", SCALER_TOKEN: "for-scaler" };
    const application = shell.with({ directory: join(sandbox.directory, "manifests"), variables });
    await application.run(documentedBlock(PAGE, "workers"));

    const scaled = (await get("scaledobject/emails-worker")).spec;
    const target = `deployment/${scaled.scaleTargetRef.name}`;
    await application.run(`kubectl -n pico scale ${target} --replicas=0\nkubectl -n pico apply --filename worker.yaml`);
    const { replicas, template } = (await get(target)).spec;
    expect(replicas).toBe(0);
    expect(await admitPod(template.spec)).toContain("created");

    const readSecret = async ({ name, key }: { name: string; key: string }) => atob((await get(`secret/${name}`)).data[key]);
    expect(await readSecret(template.spec.containers[0].env.at(-1).valueFrom.secretKeyRef)).toBe("for-worker");
    for (const { authenticationRef } of scaled.triggers) {
      const authentication = await get(`triggerauthentication/${authenticationRef.name}`);
      expect(await readSecret(authentication.spec.secretTargetRef[0])).toBe("for-scaler");
    }
  });

  // The test of the workers has defined KEDA's resources.
  test("the guide's steps hand the number of nodes to the autoscaler without changing it", async () => {
    const { replicas } = (await get("statefulset/pico")).spec;
    const editor = shell.with({ variables: { KUBE_EDITOR: "sed --in-place /replicas:/d" } });
    await editor.run("kubectl -n pico apply edit-last-applied statefulset/pico");
    const path = join(sandbox.directory, "manifests/kustomization.yaml");
    writeFileSync(path, readFileSync(path, "utf8").replace(/^replicas:\n(?: .*\n)+/m, ""));
    await applyWith({ "# components:": "components:" });
    const { kind, name } = (await get("scaledobject/pico")).spec.scaleTargetRef;
    expect((await get(`${kind}/${name}`)).spec.replicas).toBe(replicas);
    await shell.run(`kubectl -n pico scale statefulset/pico --replicas=7\n${APPLY}`);
    expect((await get("statefulset/pico")).spec.replicas).toBe(7);
  });
});
