// Uses `weft demo --web` as a visitor does. Usage: node demo-page.js WEFT CHROMIUM [DIRECTORY FOR SCREENSHOTS]

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";

import { chromium } from "playwright-core";

const [program, executablePath, screenshots] = process.argv.slice(2);
const demo = spawn(program, ["demo", "--web"], { stdio: ["ignore", "pipe", "inherit"] });
const exited = once(demo, "exit");
const browser = await chromium.launch({
  executablePath,
  args: ["--no-sandbox", "--disable-dev-shm-usage", "--disable-gpu"],
});

async function pageUrls() {
  const urls = [];
  for await (const line of createInterface({ input: demo.stdout })) {
    urls.push(...(line.match(/http:\S+/) ?? []));
    if (urls.length === 2) return urls;
  }
  throw new Error("the demo ended before it printed its URLs");
}

/** Waits until a page shows these items, each as its title, a tick if it is done, and its likes. */
function shows(page, expected) {
  const isShown = (expected) => {
    const text = (item) =>
      `${item.querySelector(".title").value.split(" ")[0]}${item.querySelector(".done").checked ? "✓" : ""} ${item.querySelector(".likes").textContent}`;
    return (
      String([...document.querySelectorAll("li")].map(text)) === String(expected) &&
      document.querySelector("#status").textContent === "Saved"
    );
  };
  return page.waitForFunction(isShown, expected, { timeout: 60_000, polling: 50 });
}

async function add(page, title) {
  await page.fill("#new-title", title);
  await page.press("#new-title", "Enter");
}

try {
  const problems = [];
  const [wide, narrow] = await Promise.all(
    (await pageUrls()).map(async (url, at) => {
      const page = await browser.newPage({
        viewport: at === 0 ? { width: 1280, height: 760 } : { width: 360, height: 700 },
      });
      page.on("pageerror", (error) => problems.push(error.message));
      await page.goto(url);
      await shows(page, ["Open 0", "Cut 0", "Heal 0"]);
      return page;
    }),
  );
  demo.stdout.resume();
  const photograph = (name) =>
    screenshots &&
    Promise.all(
      Object.entries({ wide, narrow }).map(([size, page]) =>
        page.screenshot({ path: `${screenshots}/demo-${name}-${size}.png` }),
      ),
    );

  await wide.locator(".done").first().check();
  await shows(narrow, ["Open✓ 0", "Cut 0", "Heal 0"]);

  await wide.getByRole("button", { name: "Cut the link" }).click();
  await narrow.getByRole("button", { name: "Heal the link" }).waitFor();
  await add(wide, "<b>Tea</b> for the office");
  await add(narrow, "Dumplings for Friday");
  for (const page of [wide, narrow]) await page.locator(".like").nth(2).click();
  await narrow.locator(".done").nth(1).check();
  await wide.locator(".title").nth(1).fill("Renamed while the link was cut");
  await wide.keyboard.press("Enter");
  await shows(wide, ["Open✓ 0", "Renamed 0", "Heal 1", "<b>Tea</b> 0"]);
  await shows(narrow, ["Open✓ 0", "Cut✓ 0", "Heal 1", "Dumplings 0"]);
  await photograph("cut");

  await narrow.getByRole("button", { name: "Heal the link" }).click();
  const began = Date.now();
  await Promise.all(
    [wide, narrow].map((page) => shows(page, ["Open✓ 0", "Renamed✓ 0", "Heal 2", "<b>Tea</b> 0", "Dumplings 0"])),
  );
  console.log(`the pages agreed ${Date.now() - began} ms after the link was healed`);
  await wide.getByRole("button", { name: "Cut the link" }).waitFor();
  await photograph("healed");
  assert.equal(await narrow.evaluate(() => document.documentElement.scrollWidth), 360);
  assert.deepEqual(problems, []);
} finally {
  await browser.close();
  demo.kill("SIGINT");
}
assert.deepEqual(await exited, [0, null]);
