/**
 * A call is owned until its outcome: retries, the queue, cancellation and
 * limits.
 */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { json, text } from "node:stream/consumers";
import { test, type TestContext } from "node:test";

import { guardTools } from "../src/ai.js";
import { guarded, NoAnswer, Relay, session } from "../src/index.js";
import { everything, Outbox, type Message } from "../src/outbox.js";
import { Endpoint, Response } from "../src/transport.js";

const ALLOW = { go: true, verdict: "allow" };
const HOLD = { go: false, verdict: "require_approval" };
const BUSY = { error: "ledger_away", message: "no leader", retry: true };
const UNKNOWN_ID = { error: "unknown_id", message: "no such id", retry: false };
const DISCONNECT = {};
const RUN = { session: "run-1", timeout_s: 30 };
const WAIT = { ...RUN, wait_s: 600 };

type Kind = "ask" | "poll" | "outcome" | "event";
type Reply = object | Promise<object>;

interface Received {
  readonly kind: Kind;
  readonly url: string;
  readonly body: Record<string, unknown>;
}

/**
 * A relay that responds as its script says, and accepts whatever that omits.
 */
async function scripted(
  context: TestContext,
  script: Partial<Record<Kind, () => Reply | undefined>> = {},
) {
  const received: Received[] = [];
  const accepted: Received[] = [];

  const server = createServer((request, response) => {
    void (async () => {
      const url = request.url ?? "";
      const kind = kindOf(url);
      const body = (
        kind === "poll" ? {} : await json(request)
      ) as Received["body"];
      received.push({ kind, url, body });

      const reply = await (script[kind]?.() ?? ALLOW);
      if (reply === DISCONNECT) return response.destroy();
      if (!("error" in reply)) accepted.push({ kind, url, body });
      response
        .writeHead("error" in reply ? 503 : 200)
        .end(JSON.stringify(reply));
      return server.emit(kind, body);
    })();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  context.after(() => server.close());

  const address = `http://127.0.0.1:${String((server.address() as AddressInfo).port)}`;
  const next = async (kind: Kind) =>
    (await once(server, kind))[0] as Received["body"];
  return { address, client: new Relay(address), received, accepted, next };
}

function kindOf(url: string): Kind {
  if (url === "/v1/ask") return "ask";
  if (url === "/v1/events") return "event";
  return url.endsWith("/outcome") ? "outcome" : "poll";
}

function inTurn(...replies: object[]): () => object | undefined {
  return () => replies.shift();
}

function kinds(requests: readonly Received[]): Kind[] {
  return requests.map(({ kind }) => kind);
}

function nextWarning(): Promise<string> {
  return new Promise((resolve) => {
    process.once("warning", ({ message }) => {
      resolve(message);
    });
  });
}

test("a request is retried under the same id", async (context) => {
  const relay = await scripted(context, { ask: inTurn(DISCONNECT, BUSY) });

  await relay.client.ask("pay", {}, RUN);

  const [first, ...retries] = relay.received;
  assert.deepEqual(retries, [first, first]);
});

test("a final error is not retried", async (context) => {
  const relay = await scripted(context, {
    ask: inTurn({ ...BUSY, retry: false }),
  });

  await assert.rejects(relay.client.ask("pay", {}, RUN), NoAnswer);
  assert.equal(relay.received.length, 1);
});

test("a wait survives a relay that restarts without its state", async (context) => {
  const relay = await scripted(context, {
    ask: inTurn(HOLD, HOLD),
    poll: inTurn(DISCONNECT, BUSY, UNKNOWN_ID),
  });

  await relay.client.ask("pay", {}, WAIT);

  assert.deepEqual(kinds(relay.received), [
    "ask",
    "poll",
    "poll",
    "poll",
    "ask",
    "poll",
  ]);
  assert.deepEqual(relay.received[4], relay.received[0]);
});

test("an outcome is retried in the background", async (context) => {
  const relay = await scripted(context, {
    outcome: inTurn(DISCONNECT, DISCONNECT),
  });
  const delivered = relay.next("outcome");

  assert.equal(
    await guarded("read", () => 7, { ...RUN, relay: relay.client })(),
    7,
  );

  assert.equal((await delivered)["result"], 7);
  assert.deepEqual([await relay.client.flush(), relay.client.lost], [true, 0]);
});

test("a verdict does not overtake a queued outcome of its session tree", async (context) => {
  let reply: object = BUSY;
  const relay = await scripted(context, { outcome: () => reply });
  await session("run-1", {}, () =>
    session(
      "child",
      {},
      guarded("read", () => 7, { relay: relay.client }),
    ),
  );

  const other = new Relay(relay.address);
  await assert.rejects(
    other.ask("send", {}, { ...RUN, timeout_s: 0.1 }),
    /"run-1" is not delivered yet: no leader/,
  );
  await other.ask("send", {}, { session: "unrelated" });

  reply = ALLOW;
  await other.ask("send", {}, RUN);
  assert.deepEqual(kinds(relay.accepted), [
    "event",
    "ask",
    "ask",
    "outcome",
    "ask",
  ]);
});

test("a verdict waits for the report of a synchronous generator", async (context) => {
  const relay = await scripted(context, { outcome: inTurn(DISCONNECT) });
  const rows = await guarded(
    "rows",
    function* () {
      yield 1;
    },
    { ...RUN, relay: relay.client },
  )();

  assert.deepEqual([...rows], [1]);
  await relay.client.ask("send", {}, RUN);

  assert.deepEqual(kinds(relay.accepted), ["ask", "outcome", "ask"]);
});

test("queued events are delivered once, in order", async (context) => {
  let reply: object = BUSY;
  const relay = await scripted(context, { event: () => reply });
  const record = async (id: string) =>
    relay.client.record({ model_call: {} }, { session: "run-1", id });

  for (const id of ["a", "b", "a"]) assert(!(await record(id)));
  assert(!(await relay.client.flush(0.05)));
  reply = ALLOW;

  // An attempt that was refused may still be under way, and then this event
  // is queued too.
  await record("c");
  assert(await relay.client.flush(30));

  const ids = relay.accepted.map(
    ({ body }) => (body["events"] as { id: string }[])[0]?.id,
  );
  assert.deepEqual(ids, ["a", "b", "c"]);
});

for (const [stuck, overtakes] of [
  ["outcome", false],
  ["event", true],
] as const) {
  test(`a queued ${stuck} ${overtakes ? "delays no outcome" : "delays events"}`, async (context) => {
    let reply: object = BUSY;
    const { client, accepted } = await scripted(context, {
      [stuck]: () => reply,
    });
    const permit = await client.ask("read", {}, RUN);
    const steps = [
      () => permit.report(),
      () => client.record({ model_call: {} }, { session: "run-1" }),
    ];

    for (const step of overtakes ? steps.reverse() : steps) await step();
    assert(!(await client.flush(0.05)));

    assert.deepEqual(kinds(accepted), overtakes ? ["ask", "outcome"] : ["ask"]);
    reply = ALLOW;
    assert(await client.flush(30));
  });
}

test("a refused outcome is counted, with a warning", async (context) => {
  const relay = await scripted(context, { outcome: () => UNKNOWN_ID });
  const warning = nextWarning();

  assert(!(await relay.client.report("call-1", { status: "failed" })));

  assert.equal(relay.client.lost, 1);
  assert.match(await warning, /outcome of the call "call-1": no such id/);
});

function message(
  address: string,
  kind: Message["kind"],
  name: string,
  lost: string[],
): Message {
  return {
    endpoint: new Endpoint(address, undefined),
    kind,
    path: "/v1/events",
    body: JSON.stringify({ name }),
    description: name,
    sessions: ["run-1"],
    onLost: () => lost.push(name),
  };
}

for (const limit of [{ messages: 2 }, { bytes: 24 }]) {
  test(`a queue with ${JSON.stringify(limit)} drops events before outcomes`, async (context) => {
    let reply: object = BUSY;
    const { address } = await scripted(context, { event: () => reply });
    const outbox = new Outbox({
      messages: 100,
      bytes: 1000,
      retry_for_s: 600,
      ...limit,
    });
    const lost: string[] = [];
    const warning = nextWarning();

    for (const name of "abc")
      await outbox.submit(message(address, "event", name, lost));
    await outbox.submit(message(address, "outcome", "d", lost));
    reply = ALLOW;

    assert(await outbox.flush(everything, 30));
    assert.deepEqual(lost, ["c", "b"]);
    assert.match(await warning, /retry queue is full/);
  });
}

test("a retry gets the time that a large body needs", async (context) => {
  const body = "x".repeat(3_000_000);
  const large = { ...message("unix:unused", "event", "a", []), body };
  const sendAt2Mbit = (_path: string, _body: unknown, timeout_s: number) =>
    Promise.resolve(
      timeout_s < body.length / 250_000
        ? Response.failure("relay_away", "timed out", { retry: true })
        : new Response(202, {}),
    );
  context.mock.method(large.endpoint, "send", sendAt2Mbit);
  const outbox = new Outbox();

  assert.equal(await outbox.submit(large), false);
  assert(await outbox.flush(everything, 30));
});

test("a message expires", async (context) => {
  const { address } = await scripted(context, { event: () => BUSY });
  const lost: string[] = [];
  const warning = nextWarning();

  await new Outbox({ messages: 2, bytes: 99, retry_for_s: 0 }).submit(
    message(address, "event", "a", lost),
  );

  assert.match(await warning, /retries failed for 0 s: no leader/);
  assert.deepEqual(lost, ["a"]);
});

/** Reports an outcome in a new process, and returns that process's stderr. */
async function reportAndExit(address: string, then = ""): Promise<string> {
  const source = `
    import { Relay } from "${new URL("../src/index.js", import.meta.url).href}";
    await new Relay("${address}").report("call-1", { status: "failed" });
    ${then}`;
  return text(
    spawn(process.execPath, ["--input-type=module", "--eval", source]).stderr,
  );
}

test("the queue is flushed at exit", async (context) => {
  const relay = await scripted(context, { outcome: inTurn(BUSY, BUSY, BUSY) });

  assert.equal(await reportAndExit(relay.address), "");
  assert.deepEqual(kinds(relay.accepted), ["outcome"]);
});

test("a process exits with a warning if the relay stays unreachable", async (context) => {
  const { address } = await scripted(context, { outcome: () => DISCONNECT });

  assert.match(await reportAndExit(address), /lost the outcome.*is exiting/);
  assert.match(
    await reportAndExit(address, "process.exit()"),
    /lost the outcome.*exited before a retry/,
  );
});

test("an aborted wait leaves no poll open, and makes no more", async (context) => {
  const stop = new AbortController();
  const relay = await scripted(context, {
    ask: inTurn(HOLD, HOLD),
    poll: () => {
      if (stop.signal.aborted) return ALLOW;
      stop.abort();
      return HOLD;
    },
  });

  await assert.rejects(
    relay.client.ask(
      "pay",
      {},
      { ...WAIT, id: "aborted", signal: stop.signal },
    ),
    { name: "AbortError" },
  );
  // A later wait that starts from scratch has now polled too.
  await relay.client.ask("pay", {}, { ...WAIT, id: "later" });

  const urls = relay.received.map(({ url }) => url);
  assert.deepEqual(
    urls.filter((url) => url.includes("aborted")),
    ["/v1/ask/aborted?wait_s=0"],
  );
});

for (const [name, reply] of [
  ["an ALLOW", ALLOW],
  ["a lost response", DISCONNECT],
] as const) {
  test(`${name} after an abort is reported as cancelled`, async (context) => {
    const stop = new AbortController();
    let call: Promise<unknown> = Promise.resolve();
    const relay = await scripted(context, {
      ask: () => HOLD,
      poll: async () => {
        stop.abort();
        await call.catch(() => undefined);
        return reply;
      },
    });
    const outcome = relay.next("outcome");
    const execute: (input: object, call: object) => unknown = () =>
      assert.fail("the tool ran");
    const { pay } = guardTools(
      { pay: { execute } },
      { ...WAIT, relay: relay.client },
    );

    call = Promise.resolve(
      pay.execute({}, { toolCallId: "call-1", abortSignal: stop.signal }),
    );

    await assert.rejects(call, { name: "AbortError" });
    assert.deepEqual(await outcome, { status: "cancelled" });
  });
}

function nested(depth: number): unknown {
  let value: unknown = 0;
  for (let level = 0; level < depth; level += 1) value = [value];
  return value;
}

function circular(): object {
  const row = { id: 7, owner: {} };
  row.owner = { rows: [row] };
  return row;
}

for (const [name, make, problem] of [
  ["40 MB", () => "x".repeat(40e6), "is too large: it has 40,000,000 bytes"],
  ["26 MB in UTF-8", () => "é".repeat(13e6), "is too large: it has 26,000,002"],
  ["5 million values", () => new Array<number>(5e6).fill(0), "is too large"],
  ["499,999 values", () => new Array<number>(499_999).fill(0), "is too large"],
  ["126 levels", () => nested(126), "is nested too deeply"],
  ["100,000 levels", () => nested(100_000), "is nested too deeply"],
] as const) {
  test(`an argument of ${name} is refused by name`, async (context) => {
    const relay = await scripted(context);

    await assert.rejects(
      relay.client.ask("save", { id: 7, file: make() }, RUN),
      (error) =>
        error instanceof NoAnswer &&
        error.message.startsWith(`the argument \`file\` ${problem}`),
    );
    assert.deepEqual(relay.received, []);
  });
}

test("circular, binary and excluded arguments are sent", async (context) => {
  const relay = await scripted(context);
  const given = {
    row: circular(),
    file: Buffer.alloc(600_000),
    text: "x".repeat(40e6),
  };

  await relay.client.ask("save", given, { ...RUN, exclude: ["text"] });

  assert.deepEqual(relay.received[0]?.body["arguments"], {
    row: { id: 7, owner: { rows: ["[cycle]"] } },
    file: "[Buffer]",
  });
});

test("circular and deeply nested results are reported", async (context) => {
  const relay = await scripted(context);

  for (const result of [circular(), nested(127)])
    await guarded("read", () => result, { ...RUN, relay: relay.client })();

  const outcomes = relay.accepted.filter(({ kind }) => kind === "outcome");
  assert.deepEqual(
    outcomes.map(({ body }) => body["result"]),
    [{ id: 7, owner: { rows: ["[cycle]"] } }, JSON.stringify(nested(127))],
  );
});

test("an event that cannot be encoded is lost by name", async (context) => {
  const relay = await scripted(context);
  const warning = nextWarning();

  assert(
    !(await relay.client.record(
      { model_call: circular() },
      { session: "run-1" },
    )),
  );

  assert.match(await warning, /`model_call` cannot be encoded as JSON/);
  assert.deepEqual([relay.client.lost, relay.received], [1, []]);
});
