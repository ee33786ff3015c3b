// What the tests share: the sites behind the console, and what holds on every page.

import { test as base, expect } from "@playwright/test";

const output = process.env.WEFT_CONSOLE_OUTPUT ?? "../target/console";
const keepsPictures = process.env.WEFT_CONSOLE_PICTURES !== "no";

/** Asks the program that started the sites to do something to them: `sql/sh`, `kill/bj`. */
export async function world(what, text = "") {
  const answer = await fetch(`${process.env.WEFT_CONSOLE_WORLD}/${what}`, { method: "POST", body: text });
  if (!answer.ok) throw new Error(`${what}: ${await answer.text()}`);
  return answer.text();
}

/** Whatever a page does, it asks only the node that served it, and nothing goes wrong that nobody sees. */
export const test = base.extend({
  page: async ({ page, baseURL }, use) => {
    const wrong = [];
    page.on("request", (request) => {
      if (!request.url().startsWith(`${baseURL}/`)) wrong.push(`asked ${request.url()}`);
    });
    page.on("pageerror", (error) => wrong.push(String(error)));
    page.on("console", (message) => {
      // The browser notes each answer that is no success; what comes of one is seen on the page.
      const isAnswer = message.text().startsWith("Failed to load resource");
      if (["error", "warning"].includes(message.type()) && !isAnswer) wrong.push(message.text());
    });
    await use(page);
    expect(wrong).toEqual([]);
  },
});

/** Keeps pictures of the page as it is: wide, dark, and on a phone, where nothing may be cut off at the side. */
export async function picture(page, name) {
  const shoot = (kind) => keepsPictures && page.screenshot({ path: `${output}/${name}-${kind}.png`, fullPage: true });
  await shoot("wide");
  await page.emulateMedia({ colorScheme: "dark" });
  await shoot("dark");
  await page.emulateMedia({ colorScheme: "light" });
  const before = page.viewportSize();
  await page.setViewportSize({ width: 320, height: 640 });
  await shoot("phone");
  const widest = await page.evaluate(() => document.documentElement.scrollWidth);
  await page.setViewportSize(before);
  expect(widest, `${name} has to be scrolled sideways on a phone`).toBeLessThanOrEqual(320);
}

export { expect };
