// The packed package, installed as a user would: its types compile, and the examples of the manual run.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cp, mkdtemp, readFile, readdir, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { Testnet } from "./support/testnet.js";

const PACKAGE = fileURLToPath(new URL("..", import.meta.url));
const PAGE = join(PACKAGE, "../../../docs/develop/javascript.md");
let project;
let net;

async function run(program, args, options = {}) {
  try {
    return await promisify(execFile)(program, args, { cwd: project, timeout: 180_000, ...options });
  } catch (error) {
    throw new Error(`${error.message}\n${error.stdout}`, { cause: error });
  }
}

/** The code blocks of a page whose first line is exactly the fence and `kind`. */
async function blocks(page, kind) {
  const found = (await readFile(page, "utf8")).matchAll(/^```(.*)\n([^]*?)^```$/gm);
  return [...found].filter((block) => block[1] === kind).map((block) => block[2]);
}

/** Runs the `js` blocks of a page as one program, which must print its `text` blocks and then end by itself. */
async function runExamples(page, env) {
  await writeFile(join(project, "examples.mjs"), (await blocks(page, "js")).join("\n"));
  const { stdout, stderr } = await run(process.execPath, ["examples.mjs"], { env });
  const anyBlock = (text) => text.replace(/block \d+/g, "block N");
  assert.equal(anyBlock(stdout), anyBlock((await blocks(page, "text")).join("")));
  assert.equal(stderr, "");
}

before(async () => {
  project = await mkdtemp(join(tmpdir(), "quorate-package-"));
  await run("npm", ["pack", "--pack-destination", project], { cwd: PACKAGE });
  const [archive] = await readdir(project);
  assert.ok((await readFile(PAGE, "utf8")).includes(archive), `the page names ${archive}`);
  await writeFile(join(project, "package.json"), '{"type": "module"}');
  await run("npm", ["install", "--offline", "--no-audit", "--no-fund", `./${archive}`]);
  net = await Testnet.start({ options: [] });
  await symlink(net.directory, join(project, "mynet"));
});

after(async () => {
  await net?.stop();
  await rm(project, { recursive: true, force: true });
});

test("the package has its sources, types and licences, and brings no other", async () => {
  assert.deepEqual(
    (await readdir(join(project, "node_modules"))).filter((name) => name[0] !== "."),
    ["quorate-client"],
  );
  const files = await readdir(join(project, "node_modules/quorate-client"));
  assert.deepEqual(files.sort(), ["LICENSE-APACHE", "LICENSE-MIT", "README.md", "package.json", "src", "types"]);
});

test("the examples of the manual's page print what it shows", () => runExamples(PAGE, {}));

test("the example of the README prints what it shows", () =>
  runExamples(join(PACKAGE, "README.md"), {
    QUORATE_GENESIS: net.path("genesis.toml"),
    QUORATE_KEY: net.path("keys/client.pem"),
  }));

const TARGETS = {
  node: { module: "nodenext", lib: ["es2022"], types: ["node"], typeRoots: [join(PACKAGE, "node_modules/@types")] },
  browser: { module: "esnext", moduleResolution: "bundler", lib: ["es2022", "dom"], types: [] },
};
for (const [target, options] of Object.entries(TARGETS)) {
  test(`a strict TypeScript program and the page's examples compile for ${target}`, async () => {
    await cp(join(PACKAGE, "test/types"), project, { recursive: true });
    const examples = await blocks(PAGE, `js ${target}`);
    assert.ok(examples.length > 0);
    if (target === "node") examples.push((await blocks(PAGE, "js")).join("\n"));
    const files = ["program.ts", `${target}.ts`, ...examples.map((_, at) => `${target}-example-${at}.ts`)];
    for (const [at, example] of examples.entries()) await writeFile(join(project, files[2 + at]), example);
    const compilerOptions = { ...options, target: "es2022", strict: true, skipLibCheck: false, noEmit: true };
    await writeFile(join(project, "tsconfig.json"), JSON.stringify({ compilerOptions, files }));
    await run(join(PACKAGE, "node_modules/.bin/tsc"), []);
  });
}
