// Chromium, and tabs that record whatever must never happen on the console's pages.
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { chromium } from "playwright-core";
import { HOST, TIMEOUT_MS } from "../../../crates/client/js/test/support/testnet.js";

export function findChromium() {
  const names = ["chromium", "chromium-browser", "google-chrome"];
  const paths = process.env.PATH.split(delimiter).flatMap((folder) => names.map((name) => join(folder, name)));
  const found = process.env.CHROMIUM ?? paths.find(existsSync);
  assert.ok(found, "these tests need Chromium: install it, or name its program in CHROMIUM");
  return found;
}

/** The browser can reach nothing but this machine. */
export const FLAGS = [
  "--disable-gpu",
  "--disable-quic",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
  `--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE ${HOST}, EXCLUDE localhost`,
];

export function launch() {
  return chromium.launch({ executablePath: findChromium(), args: FLAGS });
}

/** A profile of its own: its tabs share storage and connections. */
export async function profile(browser, options = {}) {
  const context = await browser.newContext({ viewport: { width: 1440, height: 1000 }, ...options });
  context.setDefaultTimeout(TIMEOUT_MS);
  return context;
}

/** Opens `url`. `page.faults` collects exceptions, violations of the CSP, dialogs, and requests to other origins. */
export async function openTab(context, url) {
  const page = await context.newPage();
  const { origin } = new URL(url);
  page.faults = [];
  page.on("pageerror", (error) => page.faults.push(error.stack));
  page.on("dialog", (dialog) => page.faults.push(`dialog: ${dialog.message()}`));
  page.on("console", (line) => /Content.Security.Policy|Trusted/i.test(line.text()) && page.faults.push(line.text()));
  page.on("request", (request) => new URL(request.url()).origin !== origin && page.faults.push(request.url()));
  await page.goto(url);
  await page.locator("h1").waitFor();
  return page;
}

/** Goes to a page of the console, and waits until it has read all that it shows. */
export async function go(page, route) {
  const shown = await page.locator(".page").elementHandle();
  const hasChanged = await page.evaluate(
    (hash) => location.hash !== hash && Boolean((location.hash = hash)),
    `#/${route}`,
  );
  if (hasChanged) await shown.waitForElementState("hidden").then(() => nextFrame(page));
  await shown.dispose();
  await page.locator(".busy").first().waitFor({ state: "detached" });
}

export const nextFrame = (page) =>
  page.evaluate(() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))));

export const press = (page, name) => page.getByRole("button", { name, exact: true }).click();

/** Waits for an element with `text`. */
export const shows = (page, selector, text, timeout) =>
  page.locator(selector, { hasText: text }).first().waitFor({ timeout });

/** Searches, and waits until the page before is gone, whose text could pass for the result. */
export async function search(page, text) {
  const shown = await page.locator(".page").elementHandle();
  await page.getByRole("textbox", { name: "Search" }).fill(text);
  await page.keyboard.press("Enter");
  await shown.waitForElementState("hidden");
  await shown.dispose();
}

/** The height beside the seal of the overview, or 0. */
export async function verifiedHeight(page) {
  const text = await page
    .locator(".figures dd")
    .first()
    .evaluate((figure) => [...figure.childNodes].find((node) => node.nodeValue)?.nodeValue);
  return Number(text.replace(/\D/g, ""));
}
