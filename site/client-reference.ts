/** Generates the reference of `picomq/client` and `picomq/testing` from their doc comments, as Markdown pages. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Application, type Context, Converter, type ParameterReflection, TSConfigReader, type TypeDocOptions } from "typedoc";
import { load as loadMarkdownPlugin, type PluginOptions } from "typedoc-plugin-markdown";
import type { SidebarItem } from "./navigation.ts";
import { ROOT, SITE, STAGED_PAGES } from "./paths.ts";
import { pageUrl } from "./urls.ts";

/** The directory of the reference on the site. */
export const CLIENT_REFERENCE = "client-reference";

const INTRODUCTION = `# Client reference

These pages are generated from the doc comments of the TypeScript packages.

| package | start with | guide |
| --- | --- | --- |
| [picomq/client](picomq/client/index.md) | [PicoClient](picomq/client/classes/PicoClient.md) | [The client](../docs/guides/client.md) |
| [picomq/client](picomq/client/index.md), for jobs | [defineQueue](picomq/client/functions/defineQueue.md) | [Typed queues](../docs/guides/typed-queues.md) |
| [picomq/testing](picomq/testing/index.md) | [startPico](picomq/testing/functions/startPico.md) | [Testing your application](../docs/guides/testing.md) |
`;

interface NavigationEntry {
  readonly title: string;
  readonly path?: string;
  readonly children?: readonly NavigationEntry[];
}

/** Writes the pages among the staged ones, and returns their sidebar. */
export async function writeClientReference(): Promise<SidebarItem[]> {
  const navigationFile = join(STAGED_PAGES, CLIENT_REFERENCE, "navigation.json");
  const options: TypeDocOptions & PluginOptions = {
    name: "Client reference",
    plugin: [loadMarkdownPlugin],
    entryPoints: ["client", "testing"].map((name) => join(ROOT, "src", name, "index.ts").replaceAll("\\", "/")),
    tsconfig: join(SITE, "tsconfig.reference.json"),
    out: join(STAGED_PAGES, CLIENT_REFERENCE),
    navigationJson: navigationFile,
    navigation: { includeGroups: true, includeFolders: false },
    entryFileName: "index",
    readme: "none",
    logLevel: "Warn",
    // `npm run check` checks the types.
    skipErrorChecking: true,
    validation: { notExported: false },
    disableSources: true,
    excludeExternals: true,
    excludeInternal: true,
    excludeProtected: true,
    pageTitleTemplates: { member: ({ rawName }) => rawName },
    hidePageHeader: true,
    hideBreadcrumbs: true,
    expandObjects: true,
    useHTMLEncodedBrackets: true,
    indexFormat: "table",
    parametersFormat: "table",
    propertiesFormat: "table",
    typeDeclarationFormat: "table",
    tableColumnSettings: { hideInherited: true, hideModifiers: true, hideOverrides: true, hideSources: true },
  };
  // Without the project's strict compiler options, the types would lose their `| null`.
  const application = await Application.bootstrapWithPlugins(options, [new TSConfigReader()]);
  application.converter.on(Converter.EVENT_CREATE_PARAMETER, nameDestructuredParameter);
  const project = await application.convert();
  if (project !== undefined) {
    for (const module of project.children ?? []) module.name = `picomq/${module.name}`;
    await application.generateOutputs(project);
  }
  if (project === undefined || application.logger.hasErrors())
    throw new Error("cannot generate the client's reference: see the errors above");
  await Bun.write(join(STAGED_PAGES, CLIENT_REFERENCE, "index.md"), INTRODUCTION);
  const modules = JSON.parse(readFileSync(navigationFile, "utf8")) as NavigationEntry[];
  return modules.map(toSidebarSection);
}

/** TypeDoc calls a destructured parameter `__namedParameters`. */
function nameDestructuredParameter(_: Context, parameter: ParameterReflection): void {
  if (parameter.name === "__namedParameters") parameter.name = "options";
}

/**
 * Lists a module's classes and functions. Its types are listed only on its own page: there are six times as many, and VitePress renders the
 * whole sidebar for every page.
 */
function toSidebarSection(module: NavigationEntry): SidebarItem {
  const groups = (module.children ?? []).filter(({ title }) => title === "Classes" || title === "Functions");
  const entries = [{ ...module, title: "All exports" }, ...groups.flatMap(({ children = [] }) => children)];
  return {
    text: module.title,
    items: entries.map(({ title, path = "" }) => ({ text: title, link: `/${CLIENT_REFERENCE}/${pageUrl(path)}` })),
  };
}
