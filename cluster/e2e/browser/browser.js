// Chromium, and the checks that every page must pass.

import assert from "node:assert/strict";
import axe from "axe-core";
import { chromium } from "playwright-core";

export const PATIENCE_MS = Number(process.env.PATIENCE_MS ?? 90_000);

/** No name resolves, so the browser reaches nothing but loopback. */
export const launch = () =>
  chromium.launch({
    executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
    args: [
      "--disable-gpu",
      "--no-proxy-server",
      "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",
    ],
  });

/**
 * A page of a new browser profile. `page.faults` collects script errors and
 * violations of the content policy.
 */
export async function newPage(browser, options = {}) {
  const context = await browser.newContext({
    viewport: { width: 1280, height: 860 },
    ...options,
  });
  context.setDefaultTimeout(PATIENCE_MS);
  const page = Object.assign(await context.newPage(), { faults: [] });
  page.on("pageerror", (error) => page.faults.push(error.message));
  page.on(
    "console",
    (message) =>
      /Content.Security.Policy/.test(message.text()) &&
      page.faults.push(message.text()),
  );
  return page;
}

/**
 * In both themes and from 360 to 2,560 pixels, axe finds nothing and the page
 * does not scroll sideways.
 */
export async function inspect(page, name) {
  await page.evaluate(axe.source);
  const found = [];
  for (const [width, colorScheme, isAudited] of [
    [360, "dark", true],
    [2560, "light"],
    [1280, "dark"],
    [1280, "light", true],
  ]) {
    await page.setViewportSize({ width, height: 860 });
    await page.emulateMedia({ colorScheme });
    if (
      await page.evaluate(
        () => document.documentElement.scrollWidth > innerWidth,
      )
    )
      found.push(`too wide for ${width}`);
    const violations = isAudited
      ? await page.evaluate(
          async () =>
            (
              await window.axe.run({
                preload: false,
                resultTypes: ["violations"],
              })
            ).violations,
        )
      : [];
    found.push(
      ...violations.map((it) => `${it.id} at ${width}: ${it.nodes[0].html}`),
    );
    const directory = process.env.PROOFLINE_SCREENSHOTS;
    if (directory)
      await page.screenshot({
        path: `${directory}/${name}-${colorScheme}-${width}.png`,
        fullPage: true,
        caret: "initial",
      });
  }
  assert.deepEqual([...found, ...page.faults.splice(0)], [], name);
}

export const loaded = (page) => page.locator("main[aria-busy=false]").waitFor();
/** Waits until the index has caught up with what the page shows. */
export const indexed = (page) =>
  page.locator(".behind").first().waitFor({ state: "detached" });
export const panel = (page, name) => page.getByRole("region", { name });
export const shows = (within, text) => within.getByText(text).first().waitFor();

export async function download(page, act) {
  const [file] = await Promise.all([page.waitForEvent("download"), act()]);
  return file.path();
}
