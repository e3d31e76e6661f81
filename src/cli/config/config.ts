/** `pico config`: manages the profiles. */
import { resolve } from "node:path";
import { readCertificates } from "../connection/network.ts";
import type { CommandCall, CommandDefinition, OperandDefinition } from "../framework/command-definition.ts";
import type { GroupDetails } from "../framework/command-group.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { invalidFlagValue, parseEndpoints } from "../framework/flag-values.ts";
import { printNote } from "../framework/print-note.ts";
import { printLines } from "../output/stream-lines.ts";
import {
  EMPTY_PROFILE,
  PROTOCOLS,
  type Profile,
  readConfig,
  requireConfigPath,
  requireProfile,
  writeConfig,
} from "../profiles/config-file.ts";
import { removeCredential } from "../profiles/credentials.ts";
import { profileError } from "../profiles/toml-file.ts";

const NAME_OPERAND: OperandDefinition = { name: "NAME", help: "name of the profile, such as prod" };

const SET_COMMAND: CommandDefinition = {
  name: "set",
  summary: "create or change a profile",
  description: [
    "Stores the given --endpoint, --protocol, --http2 and --tls-ca, also if their variables give them. The other settings keep their " +
      "values. The first profile becomes the default. Tokens are stored by pico auth login.",
  ],
  operands: [NAME_OPERAND],
  flags: [
    defineCallFlag("--no-http2", null, "remove --http2 from the profile", null),
    defineCallFlag("--no-tls-ca", null, "remove --tls-ca from the profile", null),
  ],
  isClient: true,
  examples: [{ line: "pico config set prod --endpoint https://pico.example.com", description: "save a server's address" }],
  async run(call) {
    const { operands, values, self } = call;
    const [name = ""] = operands;
    if (name === "" || /\p{C}/u.test(name)) throw invalidFlagValue({ text: name, origin: "NAME" }, "is not a name; use one such as prod");
    const changes = readChanges(call);
    if (Object.keys(changes).length === 0) {
      throw profileError("nothing to save; give --endpoint, --protocol, --http2 or --tls-ca, or store a token with pico auth login");
    }
    const { defaultProfile, profiles } = await readConfig(self);
    const profile = { ...(profiles.get(name) ?? EMPTY_PROFILE), ...changes };
    const config = { defaultProfile: profiles.size === 0 ? name : defaultProfile, profiles: new Map(profiles).set(name, profile) };
    await writeConfig(self, config);
    printNote(self, `saved profile ${name}${config.defaultProfile === name ? " (default)" : ""}: ${describe(profile)}`);
    if (values.isGiven("--token")) printNote(self, "--token was not saved; store it with pico auth login");
    return 0;
  },
};

function readChanges({ values, self }: CommandCall): Partial<Profile> {
  values.assertAtMostOne(["--http2", "--no-http2"]);
  values.assertAtMostOne(["--tls-ca", "--no-tls-ca"]);
  const endpoint = values.text("--endpoint");
  const protocol = values.choice("--protocol", PROTOCOLS);
  const isHttp2 = values.isGiven("--no-http2") ? false : values.switch("--http2");
  const caFile = values.isGiven("--no-tls-ca") ? null : values.text("--tls-ca");
  if (caFile !== null) readCertificates(caFile, self);
  return {
    ...(endpoint === null ? {} : { endpoint: parseEndpoints(endpoint) }),
    ...(protocol === null ? {} : { protocol }),
    ...(isHttp2 === null ? {} : { isHttp2 }),
    ...(caFile === null ? {} : { tlsCa: resolve(self.workingDirectory, caFile.text) }),
    ...(values.isGiven("--no-tls-ca") ? { tlsCa: null } : {}),
  };
}

const GET_COMMAND: CommandDefinition = {
  name: "get",
  summary: "show a profile",
  description: ["Prints the name, a tab and the settings. Without NAME, shows the profile of --profile, or else the default one."],
  operands: [{ ...NAME_OPERAND, isOptional: true }],
  flags: [],
  isClient: false,
  examples: [{ line: "pico config get", description: "show the default profile" }],
  async run({ operands: [given], values, self }) {
    const config = await readConfig(self);
    const name = given ?? values.text("--profile")?.text ?? config.defaultProfile;
    if (name === null) throw profileError("there is no default profile; name one, or choose the default with pico config use NAME");
    await printLines(self, [`${name}\t${describe(requireProfile(config, name))}`]);
    return 0;
  },
};

const LS_COMMAND: CommandDefinition = {
  name: "ls",
  summary: "list the profiles",
  description: ["Prints one line per profile, ordered by name: the name, a tab and the settings."],
  operands: [],
  flags: [],
  isClient: false,
  examples: [{ line: "pico config ls", description: "list the profiles" }],
  async run({ self }) {
    const { defaultProfile, profiles } = await readConfig(self);
    if (profiles.size === 0) printNote(self, "there are no profiles; create one with pico config set NAME --endpoint URL");
    if (defaultProfile !== null && !profiles.has(defaultProfile)) {
      printNote(self, `no profile named ${JSON.stringify(defaultProfile)}, which is the default; choose another with pico config use`);
    }
    const sorted = [...profiles].sort(([left], [right]) => (left < right ? -1 : 1));
    const lines = sorted.map(([name, profile]) => `${name}${name === defaultProfile ? " (default)" : ""}\t${describe(profile)}`);
    await printLines(self, lines);
    return 0;
  },
};

const USE_COMMAND: CommandDefinition = {
  name: "use",
  summary: "make a profile the default",
  description: ["Commands use the default profile unless --profile names another."],
  operands: [NAME_OPERAND],
  flags: [],
  isClient: false,
  examples: [{ line: "pico config use prod", description: "use prod from now on" }],
  async run({ operands: [name = ""], self }) {
    const config = await readConfig(self);
    requireProfile(config, name);
    await writeConfig(self, { ...config, defaultProfile: name });
    printNote(self, `the default profile is ${name}`);
    return 0;
  },
};

const RM_COMMAND: CommandDefinition = {
  name: "rm",
  summary: "remove a profile and its stored token",
  description: ["If it was the default, no profile is the default afterwards. The token is not revoked."],
  operands: [NAME_OPERAND],
  flags: [],
  isClient: false,
  examples: [{ line: "pico config rm staging", description: "remove the profile staging" }],
  async run({ operands: [name = ""], self }) {
    const config = await readConfig(self);
    requireProfile(config, name);
    // A later profile of the same name must not send this token to its own endpoint.
    const hadToken = await removeCredential(self, name);
    const profiles = new Map([...config.profiles].filter(([other]) => other !== name));
    await writeConfig(self, { defaultProfile: config.defaultProfile === name ? null : config.defaultProfile, profiles });
    printNote(self, `removed profile ${name}${hadToken ? " and its stored token" : ""}`);
    return 0;
  },
};

const PATH_COMMAND: CommandDefinition = {
  name: "path",
  summary: "print the path of the config file",
  description: ["PICO_CONFIG overrides the path. Tokens are in credentials.toml, in the same directory."],
  operands: [],
  flags: [],
  isClient: false,
  examples: [{ line: "pico config path", description: "find the config file" }],
  async run({ self }) {
    await printLines(self, [requireConfigPath(self)]);
    return 0;
  },
};

function describe({ endpoint, protocol, isHttp2, tlsCa }: Profile): string {
  const words = [endpoint, protocol, isHttp2 ? "http2" : null, tlsCa === null ? null : `tls-ca=${tlsCa}`];
  return words.filter((word) => word !== null).join(" ") || "(empty)";
}

export const CONFIG_GROUP: GroupDetails = {
  description: ["A flag overrides its variable, which overrides the profile. pico serve does not read profiles."],
  flags: [],
  commands: [SET_COMMAND, GET_COMMAND, LS_COMMAND, USE_COMMAND, RM_COMMAND, PATH_COMMAND],
  misplaced: new Map([
    ["list", "use pico config ls"],
    ["delete", "use pico config rm NAME"],
  ]),
};
