// Looks at pages at three widths, light and dark. With SCREENSHOTS=FOLDER, each is also saved as a picture.
import { join } from "node:path";
import { go, nextFrame } from "./browser.js";
import { findOverlaps } from "./overlaps.js";

async function look(page, name) {
  const found = [];
  for (const width of [1440, 768, 390]) {
    for (const colorScheme of ["light", "dark"]) {
      await Promise.all([page.setViewportSize({ width, height: 900 }), page.emulateMedia({ colorScheme })]);
      await nextFrame(page);
      const picture = `${name}-${width}-${colorScheme}`;
      found.push(...(await page.evaluate(findOverlaps)).map((fault) => `${picture}: ${fault}`));
      if (process.env.SCREENSHOTS)
        await page.screenshot({ path: join(process.env.SCREENSHOTS, `${picture}.png`), fullPage: true });
    }
  }
  await page.setViewportSize({ width: 1440, height: 900 });
  return found;
}

/** Returns what overflows or overlaps on `pages`, which maps names to routes. */
export async function visit(page, scene, pages) {
  const found = [];
  for (const [name, route] of Object.entries(pages)) {
    await go(page, route);
    await page.getByText("Searching").waitFor({ state: "detached" });
    found.push(...(await look(page, `${scene}-${name}`)));
  }
  return found;
}
