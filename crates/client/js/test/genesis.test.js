import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { after, test } from "node:test";
import { fileURLToPath } from "node:url";
import { GenesisError, hex, loadKey, parseGenesis, publicKeyText } from "../src/offline.js";
import { REPOSITORY, savedForms, vectors } from "./support/samples.js";
import { PROGRAM } from "./support/testnet.js";

const { file, ledger } = await vectors("genesis.json");
const home = mkdtempSync(join(tmpdir(), "quorate-js-"));
after(() => rmSync(home, { recursive: true }));

const idOf = async (contents) => hex((await parseGenesis(contents)).id);

/** The ledger id by the program, or null if it refuses the file. */
function programsIdOf(text) {
  writeFileSync(join(home, "genesis.toml"), text);
  const run = spawnSync(PROGRAM, ["-o", "json", "genesis", "show", "genesis.toml"], { cwd: home, env: { HOME: home } });
  assert.ifError(run.error);
  return run.status === 0 ? JSON.parse(run.stdout).ledger : null;
}

function edited(old, replacement) {
  const text = file.replace(old, () => replacement);
  assert.notEqual(text, file, `${old} is not in the genesis`);
  return text;
}
const set = (name, value) => edited(new RegExp(`^${name} = .*`, "m"), `${name} = ${value}`);

test("a genesis has the same id however it was saved", async () => {
  for (const [what, contents] of Object.entries(savedForms(file))) assert.equal(await idOf(contents), ledger, what);
});

test("a genesis that was edited by hand has the id that the program gives it", async () => {
  const times = [
    "2024-02-29 01:02:03z",
    "2024-01-01T00:30:00.1239+05:30",
    "20240101T101112,5-0800",
    "2016-12-31T23:59:60Z",
    "2024-06-01T12:00+02:00[Europe/Berlin]",
  ];
  const names = [
    "'C:\\x \"y\"'",
    '"Zürich \\u00e9\\U0001F600\\t\\"#"',
    '"""\na\\\n   b""""',
    "'''a\n'b'''",
    '"\ufeffa"',
  ];
  for (const text of [
    `# Agreed on Monday\n${file.replaceAll("\n", "  # [note] = 'x\n\t")}`,
    file.replaceAll(" = ", "=").replace("[params]", '[ "params" ]').replace("window=", "'window'\t="),
    edited(/\[params\][^[]*/, ""),
    `params = { tick = "1s", depth = 4 }\nregistry.mode = "private"\n${file.replace(/\[(params|registry|governance)\][^[]*/g, "")}`,
    `client = [\n  { key = "${publicKeyText((await parseGenesis(file)).clients[0].key).toUpperCase()}" }, # one\n]\n${file.replace(/\[\[client\]\][^[]*/g, "")}`,
    edited(/^faults.*\nallow.*/m, ""),
    ...["3\nrules = 7", '3\nrules = 7\nchanges = ""\nstandby = false'].map((lines) => set("format", lines)),
    ...["1_000", "+7", "0x1F", "0o17", "0b11"].map((number) => set("block-max-txs", number)),
    ...['"60 mins"', '"1h 30m"', '"1h30m5s"', '"1.5h"', '"2000999us"'].map((time) => set("max-validity", time)),
    ...['"1year"', '"2M"', '"3 weeks"'].map((time) => set("evict-after", time)),
    ...['"1000"', '"1000B"', '"3KiB"'].map((size) => set("max-tx-bytes", size)),
    ...times.map((time) => set("created", `"${time}"`)),
    ...names.map((name) => set("name", name)),
  ]) {
    assert.equal(await idOf(text), programsIdOf(text), text);
  }
});

test("what the program refuses is refused, with the cause", async () => {
  const [first, second] = (await parseGenesis(file)).members.map(({ vote }) => publicKeyText(vote));
  for (const [text, cause] of [
    ["", /it is empty/],
    ["genesis.toml", /not its name/],
    [(await vectors("receipts.json")).receipts[0].text, /it is a proof file/],
    ["-----BEGIN PRIVATE KEY-----\nSECRET\n", /it is a private key$/],
    [file.slice(0, file.indexOf("qpk1") + 9), /cut off in line/],
    [`a = ${"[".repeat(10_000)}`, /nested too deeply/],
    [file.replaceAll("\n", "\r"), /line 1: it ends with CR alone/],
    [edited("window = ", "window =\u00a0"), /no-break space/],
    [edited("window =", "windw ="), /"params.windw" is unknown/],
    [`${file}[extra]\n`, /"extra" is unknown/],
    [`${file}[params]\n`, /line \d+: "params" is defined twice/],
    [set("depth", "8\ndepth = 8"), /"depth" is defined twice/],
    [edited(/^app.*/m, ""), /ledger.app is missing/],
    [set("app", '"members"'), /reserved/],
    [set("name", "“example”"), /line 2: expected a value/],
    [set("name", '"a\\qb"'), /an escape/],
    [set("name", `"${"é".repeat(33)}"`), /has 66 bytes/],
    [set("format", 4), /this program reads 1 to 3/],
    [set("format", 3), /ledger.rules is missing/],
    [set("format", "1\nrules = 7"), /must be 3 with rules or changes/],
    [set("format", '1\nchanges = ""'), /must be 3 with rules or changes/],
    [set("format", "3\nrules = 0"), /at least 1/],
    [set("format", '3\nrules = 7\nchanges = "060"'), /an even number/],
    [set("format", '3\nrules = 7\nchanges = "06AB"'), /only the hexadecimal digits/],
    [set("format", `3\nrules = 7\nchanges = "${"00".repeat(256 * 1024 + 1)}"`), /at most 256KiB/],
    [set("created", "2024-01-01T00:00:00Z"), /put text, times and durations in quotes/],
    ...["2023-02-29T00:00:00Z", "2024-01-01T00:00:00", "2024-01-01", "2024-01-01T24:00:00Z"].map((time) => [
      set("created", `"${time}"`),
      /not a time with its zone/,
    ]),
    ...["8.0", "08", "8_"].map((number) => [set("depth", number), /not a whole number/]),
    [set("depth", '"8"'), /params.depth must be a whole number/],
    [set("tick", 500), /params.tick must be text in quotes/],
    [set("tick", '"500"'), /not a duration/],
    [set("max-tx-bytes", '"1kB"'), /not a size/],
    [set("checkpoint-every", 0), /checkpoint-every is 0/],
    [set("checkpoint-every", 100), /multiple of checkpoint-every/],
    [set("faults", 0), /allow-crash-only/],
    [set("faults", 2), /4 members cannot tolerate 2/],
    [set("mode", '"Open"'), /must be one of closed, open, private/],
    [edited('"node1"', '"node0"'), /two members are named/],
    [edited(first, second), /a key appears twice/],
    [edited(first, first.slice(0, -1) + (first.endsWith("q") ? "p" : "q")), /member\[0\].vote: .* typing error/],
    [edited(first, publicKeyText(Uint8Array.of(1, ...Array(31).fill(0)))), /weak/],
  ]) {
    assert.equal(programsIdOf(text), null, text);
    await assert.rejects(
      parseGenesis(text),
      (error) => (assert.match(error.message, cause), error instanceof GenesisError),
    );
  }
});

test("the genesis and the keys of every stored ledger of a release are read", async () => {
  const ledgers = fileURLToPath(new URL("tests/ledgers/", REPOSITORY));
  // The sample of a reopening has only data directories.
  const isTestnet = (name) => name.endsWith(".tar.gz") && basename(name) !== "reopened.tar.gz";
  const archives = readdirSync(ledgers, { recursive: true }).filter(isTestnet);
  assert.ok(archives.length >= 5);
  for (const archive of archives) {
    const names = ["genesis.toml", "keys/client.pem"].map((name) => `${basename(archive, ".tar.gz")}/${name}`);
    const [text, pem] = String(execFileSync("tar", ["-xzOf", join(ledgers, archive), ...names])).split(
      /(?=-----BEGIN)/,
    );
    const genesis = await parseGenesis(text);
    assert.equal(hex(genesis.id), programsIdOf(text), archive);
    assert.deepEqual((await loadKey(pem)).publicKey, genesis.clients[0].key, archive);
  }
});
