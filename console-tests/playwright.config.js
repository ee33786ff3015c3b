// Run by `make one TEST=console::`, which starts the sites that these tests look at.

import { defineConfig } from "@playwright/test";

const output = process.env.WEFT_CONSOLE_OUTPUT ?? "../target/console";

export default defineConfig({
  testDir: ".",
  // Each project runs against its own sites.
  projects: [
    { name: "pages", testIgnore: ["failover.spec.js", "global.spec.js", "traffic.spec.js"] },
    { name: "failover", testMatch: "failover.spec.js" },
    { name: "global", testMatch: "global.spec.js" },
    { name: "traffic", testMatch: "traffic.spec.js" },
  ],
  outputDir: `${output}/failures`,
  reporter: "list",
  // They share two sites, and change them.
  workers: 1,
  fullyParallel: false,
  // Generous: a machine may be busy, and only what fails takes so long.
  timeout: 180_000,
  expect: { timeout: 60_000 },
  use: {
    baseURL: process.env.WEFT_CONSOLE_SH,
    viewport: { width: 1280, height: 900 },
    screenshot: "only-on-failure",
    launchOptions: {
      executablePath: process.env.WEFT_CHROMIUM,
      args: ["--no-sandbox", "--disable-dev-shm-usage", "--disable-gpu"],
    },
  },
});
