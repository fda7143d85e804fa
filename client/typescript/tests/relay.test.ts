/** The package against the mock relay. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer, type IncomingHttpHeaders } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, test } from "node:test";

import {
  ApprovalNeeded,
  Denied,
  guarded,
  NoAnswer,
  Relay,
  type Outcome,
} from "../src/index.js";
import { Relay as Double } from "../src/testing.js";

let relay: Double;

beforeEach(async () => {
  relay = await Double.start({ drop: "deny", pay: "require_approval" });
});

afterEach(async () => {
  await relay.close();
});

test("only allowed calls run and report an outcome", async () => {
  const ran: number[] = [];
  const options = { session: "run-1", relay: relay.client() };
  const refund = guarded(
    "refund",
    ({ customer }: { customer: number }) => ({ refunds: ran.push(customer) }),
    options,
  );
  const drop = guarded("drop", () => ran.push(0), {
    ...options,
    session: () => "run-2",
  });

  assert.deepEqual(await refund({ customer: 7 }), { refunds: 1 });
  await assert.rejects(
    drop(),
    (error) => error instanceof Denied && error.message === "drop: deny",
  );
  assert.deepEqual(ran, [7]);
  const [asked, denied] = relay.questions;
  assert(asked && denied);
  assert.deepEqual(
    [asked.tool, asked.arguments, asked.session],
    ["refund", { customer: 7 }, "run-1"],
  );
  assert.equal(denied.session, "run-2");
  assert.deepEqual([...relay.outcomes.keys()], [asked.id]);
  assert.equal(relay.outcomes.get(asked.id)?.status, "succeeded");
  assert.deepEqual(relay.outcomes.get(asked.id)?.result, { refunds: 1 });
});

test("a tool's error is reported and rethrown", async () => {
  const fail = guarded(
    "fail",
    ({ error }: { error: Error }) => {
      throw error;
    },
    { session: "run-1", relay: relay.client() },
  );
  await assert.rejects(fail({ error: new RangeError("too much") }), RangeError);
  await assert.rejects(
    fail({ error: new DOMException("enough", "AbortError") }),
    /enough/,
  );
  const outcomes = [...relay.outcomes.values()].map(
    ({ status, error_type }) => [status, error_type],
  );
  assert.deepEqual(outcomes, [
    ["failed", "RangeError"],
    ["cancelled", "AbortError"],
  ]);
});

test("the first report counts, and a result without a JSON form is omitted", async () => {
  const permit = await relay.client().ask("search", {}, { session: "run-1" });
  assert(
    await permit.report("succeeded", { records: 3, result: Symbol("opaque") }),
  );
  assert(!(await permit.report("failed")));
  const { duration_ms, ...outcome } =
    relay.outcomes.get(permit.answer.id) ?? {};
  assert.deepEqual(outcome, { status: "succeeded", records: 3 });
  assert(Number.isInteger(duration_ms));
});

test("wait_s waits for an approval", async () => {
  const client = relay.client();
  await assert.rejects(
    client.ask("pay", {}, { session: "run-1" }),
    ApprovalNeeded,
  );
  // The approval is granted after the first request.
  let looks = 0;
  Object.defineProperty(relay.verdicts, "pay", {
    get: () => (looks++ === 0 ? "require_approval" : "allow"),
  });
  const permit = await client.ask("pay", {}, { session: "run-1", wait_s: 5 });
  assert(permit.answer.go);
});

test("an unreachable relay fails ask, but not record", async () => {
  const client = relay.client();
  relay.reachable = false;
  await assert.rejects(
    client.ask("pay", {}, { session: "run-1", timeout_s: 0.1 }),
    (error) =>
      error instanceof NoAnswer && /does not answer/.test(error.message),
  );
  assert(!(await client.record({ model_call: {} }, { session: "run-1" })));

  relay.reachable = true;
  assert(await client.flush(30));
  await assert.rejects(
    new Relay("127.0.0.1:7460").ask("pay", {}, { session: "run-1" }),
    /neither http/,
  );
});

test("events are recorded", async () => {
  assert(
    await relay
      .client()
      .record(
        { model_call: { provider: "x" } },
        { session: "run-1", agent: "billing" },
      ),
  );
  const [event] = relay.events;
  assert(event?.id);
  assert.deepEqual(
    { ...event, id: "" },
    {
      id: "",
      session: "run-1",
      agent: "billing",
      model_call: { provider: "x" },
    },
  );
});

test("a request can be aborted, and times out", async (context) => {
  const silent = createServer((request, response) => {
    if (request.url?.endsWith("/outcome")) response.end();
  }).listen(0, "127.0.0.1");
  await once(silent, "listening");
  context.after(() => {
    silent.closeAllConnections();
    silent.close();
  });
  const address = silent.address();
  assert(address && typeof address === "object");
  const client = new Relay(`http://127.0.0.1:${String(address.port)}`);
  const stop = new AbortController();
  silent.once("request", (request) => {
    stop.abort();
    request.socket.destroy();
  });
  await assert.rejects(
    client.ask("pay", {}, { session: "run-1", signal: stop.signal }),
    { name: "AbortError" },
  );
  await assert.rejects(
    client.ask("pay", {}, { session: "run-1", timeout_s: 0.001 }),
    /nothing came within 2.001 s/,
  );
});

test("the address and the token come from the environment", async (context) => {
  const directory = await mkdtemp(join(tmpdir(), "proofline-"));
  const seen: IncomingHttpHeaders[] = [];
  const socket = join(directory, "relay.sock");
  const server = createServer((request, response) => {
    seen.push(request.headers);
    response.end(JSON.stringify({ go: "true", verdict: "allow" }));
  }).listen(socket);
  await once(server, "listening");
  const before = { ...process.env };
  context.after(async () => {
    process.env = before;
    server.close();
    await rm(directory, { recursive: true });
  });
  await writeFile(join(directory, "token"), "secret\n");
  Object.assign(process.env, {
    PROOFLINE_RELAY: `unix:${socket}`,
    PROOFLINE_TOKEN_FILE: join(directory, "token"),
  });

  const { ask } = await import("../src/index.js");
  await assert.rejects(
    ask("pay", {}, { session: "run-1" }),
    NoAnswer,
    "only the JSON value true lets a call run",
  );
  assert.equal(seen[0]?.authorization, "Bearer secret");
  assert.equal(seen[0].host, "localhost");

  await writeFile(join(directory, "token"), "renewed\n");
  await assert.rejects(ask("pay", {}, { session: "run-1" }), NoAnswer);
  assert.equal(seen.at(-1)?.authorization, "Bearer renewed");
});

test("arguments and results without a JSON form are sent", async () => {
  await guarded(
    "sum",
    ({ ids }: { ids: Set<bigint> }) => new Map([["count", ids.size]]),
    { session: "run-1", relay: relay.client() },
  )({
    ids: new Set([7n]),
  });
  assert.deepEqual(relay.questions[0]?.arguments, { ids: ["7"] });
  assert.deepEqual([...relay.outcomes.values()][0]?.result, { count: 1 });
});

test("a generator is reported when it ends, with its items", async () => {
  async function* rows({ fails }: { fails: boolean }): AsyncGenerator<Date> {
    yield await Promise.resolve(new Date(0));
    if (fails) throw new RangeError("disk");
  }
  const read = guarded("rows", rows, {
    session: "run-1",
    relay: relay.client(),
  });
  const failing = await read({ fails: true });
  await failing.next();
  assert.equal(relay.outcomes.size, 0);
  await assert.rejects(failing.next(), RangeError);
  for await (const row of await read({ fails: false }))
    assert.equal(row.getTime(), 0);
  for await (const row of await read({ fails: true }))
    if (row.getTime() === 0) break;
  await (await read({ fails: true })).return(undefined);
  const items = ["1970-01-01T00:00:00.000Z"];
  const outcomes = [...relay.outcomes.values()].map(({ status, result }) => [
    status,
    result,
  ]);
  assert.deepEqual(outcomes, [
    ["failed", items],
    ["succeeded", items],
    ["succeeded", items],
    ["cancelled", undefined],
  ]);
});

test("a synchronous generator that throws has failed", async () => {
  function* rows(): Generator<number> {
    yield 1;
    throw new RangeError("disk");
  }
  const client = relay.client();
  const reported = new Promise<Outcome>((resolve) => {
    client.report = async (_, outcome) => {
      resolve(outcome);
      return Promise.resolve(true);
    };
  });
  const generator = await guarded("rows", rows, {
    session: "run-1",
    relay: client,
  })();
  assert.throws(() => [...generator], RangeError);
  const { status, result } = await reported;
  assert.deepEqual([status, result], ["failed", [1]]);
});
