// Times the screens on a million entries in 20,000 sessions: until the first
// part of the answer is on the page, and until all of it is.

import { readFileSync } from "node:fs";
import { loaded } from "./browser.js";
import { World, agent } from "./world.js";

const ENTRIES = Number(process.env.ENTRIES ?? 1_000_000);
const SESSIONS = 20_000;
const LONG = 10_000;
const RUNS = 5;

function median(all) {
  const sorted = all.toSorted((one, other) => one - other);
  return sorted[sorted.length >> 1].toFixed(0).padStart(6);
}

async function grow(world) {
  const long = agent("long", { name: "crawler" });
  const rounds = ENTRIES / SESSIONS / 2;
  for (let round = 0; round < rounds; round++) {
    const calls = Array.from({ length: SESSIONS }, (_, number) =>
      agent(`session-${number}`, { name: `agent-${number % 100}` }).does(
        "get_booking",
        `crm://bookings/${number % 5_000}`,
      ),
    );
    calls.push(
      ...Array.from({ length: LONG / 2 / rounds }, (_, number) =>
        long.does("get_booking", `crm://pages/${round}/${number}`),
      ),
    );
    await world.append(calls);
    console.error(`round ${round + 1} of ${rounds}`);
  }
  await world.append([long.asks("read_other_booking")]);
  await world.sh(
    "proofline log query --rule foreign-read --tenant acme --timeout 600",
  );
}

async function time(page, address, first) {
  await page.goto(address, { waitUntil: "commit" });
  const shown = (selector) =>
    page
      .waitForFunction(
        (it) => document.querySelector(it) && performance.now(),
        selector,
      )
      .then((it) => it.jsonValue());
  return [await shown(first), await shown("main[aria-busy=false]")];
}

const world = new World();
try {
  await world.start(1);
  await world.govern();
  await grow(world);
  const began = Date.now();
  const running = await world.console(process.env.PERSON ?? "rita");
  const page = await running.open();
  console.log(...(await page.locator(".behind").allInnerTexts()));
  await page
    .locator(".behind")
    .first()
    .waitFor({ state: "detached", timeout: 0 });
  console.log(
    `the index was built in ${((Date.now() - began) / 1_000).toFixed(0)} s`,
  );
  console.log(
    `median of ${RUNS}, in ms${" ".repeat(29)} first  slowest first   whole  peak MiB`,
  );
  for (const [name, address, first] of [
    ["overview", "/", ".tile"],
    ["calls", "/calls", "td"],
    [
      "calls of a person and an agent",
      "/calls?person=Dana&agent=agent-7",
      "td",
    ],
    ["calls with a rare verdict", "/calls?verdict=deny", "td"],
    ["calls of a tool without its server", "/calls?tool=get_booking", "td"],
    ["calls with a common prefix", "/calls?resource=crm://*", "td"],
    ["calls with a rare prefix", "/calls?resource=crm://pages/0/*", "td"],
    ["sessions", "/sessions", "td"],
    ["sessions of one agent", "/sessions?agent=agent-7", "td"],
    [
      "sessions with a rare resource",
      "/sessions?resource=crm://bookings/7",
      ".body .actions",
    ],
    [
      "sessions with a rare verdict",
      "/sessions?verdict=deny",
      ".body .actions",
    ],
    ["search by a part of an id", "/search?q=ion-1234", "td"],
    ["agent", "/agent?id=agent-7", ".chart"],
    [
      "incident, 10,000 events",
      "/incident?containment=1",
      "[data-key=state] .note",
    ],
    ["session, 10,000 events", "/session?id=long", ".step"],
    [
      "lineage, 10,000 entries in one session",
      "/lineage?session=long",
      ".graph a",
    ],
    [
      "lineage, one agent's 200 sessions",
      "/lineage?agent=agent-7&direction=down",
      ".graph a",
    ],
  ]) {
    if (!name.startsWith(process.env.ONLY ?? "")) continue;

    const runs = [];
    for (let run = 0; run < RUNS; run++)
      runs.push(await time(page, address, first));
    await loaded(page);
    if (await page.getByText(/Could not load\.|Not verified/).count())
      throw new Error(await page.locator("main").innerText());
    const firsts = runs.map(([it]) => it);
    const peak =
      /VmHWM:\s*(\d+)/.exec(
        readFileSync(`/proc/${running.child.pid}/status`, "utf8"),
      )[1] / 1_024;
    console.log(
      `${name.padEnd(47)}${median(firsts)}         ${median([Math.max(...firsts)])}  ${median(runs.map(([, it]) => it))}    ${median([peak])}`,
    );
  }
} finally {
  await world.stop();
}
