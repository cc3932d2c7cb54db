import { after, test } from "node:test";
import { launch } from "./support/browser.js";
import { checkLayout } from "./support/layout.js";

const browser = await launch();
after(() => browser.close());

test("nothing overflows or overlaps with 4 members", (t) => checkLayout(t, browser, 4));
