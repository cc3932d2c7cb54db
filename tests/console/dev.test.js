// What a new user does at the address that `quorate dev` prints. The tests share one ledger, and run in order.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { request } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, afterEach, test } from "node:test";
import { promisify } from "node:util";
import { connect, decodeStatement } from "../../crates/client/js/src/node.js";
import { HOST, PROGRAM, until } from "../../crates/client/js/test/support/testnet.js";
import { go, launch, nextFrame, openTab, press, profile, shows, verifiedHeight } from "./support/browser.js";
import { serve, within } from "./support/console.js";

const home = await mkdtemp(join(tmpdir(), "quorate-console-"));
const dev = await serve({ directory: home, home }, "dev", "--port", "0", "--address", HOST, "--ready-file", "ready");
const directory = (await until(() => readFile(join(home, "ready"), "utf8").catch(() => ""))).trim();
const ledger = await connect({ genesis: await readFile(join(directory, "genesis.toml"), "utf8") });
const browser = await launch();
const context = await profile(browser);
const page = await openTab(context, dev.url);

afterEach(() => assert.deepEqual(page.faults, []));
after(async () => {
  await Promise.all([browser.close(), ledger.close(), dev.stop()]);
  await rm(home, { recursive: true });
});

const lane = (name) => page.getByRole("group", { name, exact: true });
const isAs = (name, role) => lane(name).locator(".tag", { hasText: role }).waitFor();
const primary = () =>
  page
    .locator(".replica", { has: page.locator(".tag.primary") })
    .first()
    .getAttribute("aria-label");

const shownView = async () => Number(await page.locator(".figures dd").last().innerText());

async function commitsGoOn() {
  const height = await verifiedHeight(page);
  await until(async () => (await verifiedHeight(page)) > height + 5);
}

/** The drawn votes that no node has on record. A node's vote also counts if it is in the block's certificate. */
async function unrecordedVotes() {
  const { view, slot, drawn } = await page.locator("figure").evaluate((figure) => ({
    ...figure.dataset,
    drawn: [...figure.querySelectorAll("[data-vote]")].map((vote) => vote.dataset.vote),
  }));
  assert.ok(drawn.length >= 9, `only ${drawn} are drawn`);
  const asked = await Promise.allSettled(
    ledger.gateways.map(({ index }) => ledger.call(index, "GetActivity", { slot: BigInt(slot ?? 0) })),
  );
  const records = asked.flatMap(({ value }) => value ?? []);
  const recorded = slot
    ? records.flatMap(({ votes }) =>
        votes.map(
          ({ member, statement }) => `${decodeStatement(statement).kind.replace("checkpoint", "attest")} ${member}`,
        ),
      )
    : records.flatMap(({ events }) =>
        events
          .filter((event) => event.kind === "suspicion" || String(event.view) === view)
          .map(({ kind, member }) => `${kind} ${member}`),
      );
  return drawn.filter((vote) => !recorded.includes(vote));
}

test("the secret leaves the address, and a new tab needs none", async () => {
  assert.equal(page.url(), `${dev.origin}/#/`);
  const other = await openTab(context, `${dev.origin}/#/members`);
  await shows(other, "h1", "4 members keep this ledger");
  await other.close();
  assert.deepEqual(await context.cookies(), []);
});

test("Send shows a verified block within 5 s", async (t) => {
  await shows(page, "h2", "was agreed");
  await within(t, 5000, async () => {
    await press(page, "Send a transaction");
    await page.locator(".latest a:has(.seal .signed)", { hasText: "put hello" }).waitFor();
  });
  const { revision } = await ledger.get("hello");
  await shows(page, "h2", `How block ${revision.height} was agreed`);
  assert.equal(await verifiedHeight(page), Number(revision.height));
  assert.deepEqual(await unrecordedVotes(), []);
});

test("the block leads to a proof, whose saved receipt the command line accepts", async () => {
  await page.locator(".latest a").first().click();
  await page.locator(".transactions a", { hasText: "put hello" }).click();
  await shows(page, ".tag.verified", "5 checks passed");
  const [download] = await Promise.all([page.waitForEvent("download"), press(page, "Save receipt")]);
  await download.saveAs(join(home, download.suggestedFilename()));
  const { stdout } = await promisify(execFile)(PROGRAM, ["receipt", "verify", "receipt.json"], {
    cwd: home,
    env: { HOME: home },
  });
  assert.match(stdout, new RegExp(`^valid +committed[^]+${page.url().split("/").at(-1)}`));
  await go(page, "");
});

test("Hold, hover and focus stop the list and the diagram", async () => {
  await page.getByRole("switch", { name: "Steady load" }).click();
  await shows(page, ".latest", "load/");
  const shown = () => page.locator(".latest b").first().innerText();
  const ways = [
    [() => press(page, "Hold"), () => press(page, "Follow")],
    [() => page.locator(".latest").hover(), () => page.mouse.move(0, 0)],
    [() => page.locator(".latest a").first().focus(), () => page.getByRole("switch").focus()],
  ];
  for (const [hold, release] of ways) {
    await hold().then(() => nextFrame(page));
    const [held, since] = [await shown(), Date.now()];
    await until(() => commitsGoOn().then(() => Date.now() - since > 1500));
    assert.equal(await shown(), held);
    await release();
    await until(async () => (await shown()) !== held);
  }
});

test("under load, Kill on the primary shows the next view and its diagram within 5 s", async (t) => {
  const [old, view] = [await primary(), await shownView()];
  await within(t, 5000, async () => {
    await press(page, `Kill ${old}`);
    // On a busy machine, the replicas may give up on the next primary too.
    await until(async () => {
      const [next, title] = [await shownView(), await page.locator("h2", { hasText: /How|try/ }).innerText()];
      return next > view && title === `How node${next % 4} became the primary`;
    });
  });
  await shows(page, "h1", "Transactions commit, with no replica to spare");
  await shows(page, ".notice", `${old} is down`);
  await page.locator('[data-vote^="pre-prepare"]').first().waitFor({ state: "attached" });
  assert.deepEqual(await unrecordedVotes(), []);
});

test("a replica that was down during a view change is no part of its diagram", async () => {
  const start = page.getByRole("button", { name: "Start" });
  const old = (await start.getAttribute("aria-label")).replace("Start ", "");
  await shows(page, ".track", /Killed/);
  const figure = page.locator(`figure[data-view="${await shownView()}"]`);
  await start.click();
  // On a busy machine, another view change may replace the diagram.
  await until(async () => (await figure.filter({ hasNotText: "Followed later" }).count()) === 0);
  assert.equal(await figure.locator(`[data-vote$=" ${old.at(-1)}"]`).count(), 0);
  await shows(page, "h1", /^Transactions commit\.$/);
  await press(page, `Kill ${old}`);
});

test("a second Kill stops the ledger, and Start revives it", async () => {
  const second = await primary();
  await press(page, `Kill ${second}`);
  await shows(page, "h1", "Nothing commits");
  await press(page, `Start ${second}`);
  await commitsGoOn();
  await page.getByRole("button", { name: "Start" }).click();
  await shows(page, ".verdict", "All 4 replicas vote");
});

for (const [stop, role, restore] of [
  ["Pause", "Paused", "Resume"],
  ["Cut off", "Cut off", "Reconnect"],
]) {
  test(`the others replace a primary after ${stop}, and it returns after ${restore}`, async () => {
    const old = await primary();
    await press(page, `${stop} ${old}`);
    await isAs(old, role);
    await until(async () => (await primary()) !== old);
    await commitsGoOn();
    await press(page, `${restore} ${old}`);
    await isAs(old, "Backup");
    await shows(page, "h1", /^Transactions commit\.$/);
  });
}

test("an idle ledger keeps a dead primary, and the page says what replaces it", async () => {
  await page.getByRole("switch").click();
  await shows(page, "h1", /^Ready for transactions\.$/);
  const old = await primary();
  await press(page, `Kill ${old}`);
  await shows(page, ".verdict", `The next transaction makes them replace ${old}`);
  await press(page, "Send a transaction");
  await until(async () => (await primary()) !== old);
  await press(page, `Start ${old}`);
  await shows(page, ".verdict", "All 4 replicas vote");
});

test("a wrong secret, Host or Origin gets 403, and no replica stops", async () => {
  const kill = { method: "POST", body: JSON.stringify({ do: "kill", replica: 0 }) };
  const stranger = await openTab(await profile(browser), `${dev.origin}/#${"0".repeat(32)}`);
  await shows(stranger, "h1", "This page lacks its secret");
  for (const secret of ["", "0".repeat(32)]) {
    const headers = { "content-type": "application/json", "x-quorate-secret": secret };
    assert.equal(
      await page.evaluate((init) => fetch("/api/testnet", init).then(({ status }) => status), { ...kill, headers }),
      403,
    );
  }
  // A browser lets no script set these two headers.
  for (const wrong of [{ host: "rebound.example" }, { origin: "http://127.0.0.1:1" }]) {
    const headers = { "content-type": "application/json", "x-quorate-secret": dev.secret, ...wrong };
    const status = await new Promise((resolve) =>
      request(`${dev.origin}/api/testnet`, { ...kill, headers }, (answer) => resolve(answer.resume().statusCode)).end(
        kill.body,
      ),
    );
    assert.equal(status, 403);
  }
  assert.deepEqual(
    (await ledger.status()).map(({ error }) => error),
    [null, null, null, null],
  );
});
