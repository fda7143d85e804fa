/**
 * A session's context: what is sent, in which order, and in which asynchronous
 * flow.
 */

import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { afterEach, beforeEach, test } from "node:test";

import {
  carry,
  guarded,
  NoAnswer,
  Relay,
  session,
  withPrompt,
  type SessionOptions,
} from "../src/index.js";
import { Relay as Double } from "../src/testing.js";

const DANA = {
  subject: "dana",
  agent: "lead",
  purpose: "invoices",
  credential: { credential_id: "tok-1" },
};

let relay: Double;
let client: Relay;

beforeEach(async () => {
  relay = await Double.start();
  client = relay.client();
});

afterEach(async () => {
  await relay.close();
});

function brief(requests: readonly object[]): object[] {
  return requests.map((it) =>
    Object.fromEntries(
      Object.entries(it).filter(
        ([name]) => !["id", "tool", "arguments", "timeout_ms"].includes(name),
      ),
    ),
  );
}

test("calls and events carry their session's context, without unset members", async () => {
  await session("run", { ...DANA, prompt: "Sum up." }, async () => {
    await guarded("ls", () => 0, { relay: client })();
    await client.record({ model_call: {} });
    await session("run", { prompt: "Go on." }, async () =>
      client.ask("ls", {}),
    );
  });
  await client.ask("ls", {}, { session: "after" });
  await client.ask(
    "ls",
    {},
    { session: "direct", parent_session: "run", ...DANA },
  );
  assert.deepEqual(brief(relay.questions), [
    { session: "run", ...DANA, prompt: "Sum up." },
    { session: "run", ...DANA, prompt: "Go on." },
    { session: "after" },
    { session: "direct", parent_session: "run", ...DANA },
  ]);
  assert.deepEqual(brief(relay.events), [
    { session: "run", ...DANA, model_call: {} },
  ]);
});

test("the prompt and the spawn are recorded once, before a sub-agent's first call", async () => {
  const child = {
    session: "child",
    parent_session: "run",
    ...DANA,
    agent: "helper",
  };
  const intent_declared = { declared_purpose: "invoices" };
  const opening = [
    { session: "run", ...DANA, prompt: "Sum up.", intent_declared },
    {
      session: "run",
      ...DANA,
      sub_agent_spawned: {
        child_session_id: "child",
        child_agent_id: "helper",
      },
    },
    { ...child, intent_declared },
  ];
  await session("run", { ...DANA, prompt: "Sum up." }, async () =>
    session("child", { agent: "helper" }, async () => {
      await client.ask("ls", {});
      assert.deepEqual(brief(relay.events), opening);
      await client.ask("ls", {});
    }),
  );
  assert.deepEqual(brief(relay.events), opening);
  assert.deepEqual(brief(relay.questions), [child, child]);
});

test("parallel first calls send their opening events under the same ids", async () => {
  await session("run", {}, async () =>
    session("child", {}, async () =>
      Promise.all([client.ask("ls", {}), client.ask("ls", {})]),
    ),
  );
  assert.equal(new Set(relay.events.map((event) => event.id)).size, 2);
});

test("a sub-agent's call fails if its start cannot be recorded", async () => {
  relay.reachable = false;
  const call = session("run", {}, async () =>
    session("child", {}, async () =>
      relay.client().ask("ls", {}, { timeout_s: 0.1 }),
    ),
  );
  await assert.rejects(
    call,
    (error) =>
      error instanceof NoAnswer &&
      /"child" was not recorded.*does not answer/.test(error.message),
  );
});

test("concurrent runs keep their sessions, even in a shared emitter", async () => {
  const emitter = new EventEmitter();
  const run = async (subject: string): Promise<unknown> =>
    session(`of-${subject}`, { subject }, async () => {
      await new Promise((resolve) => {
        const job = carry(async () => client.ask(subject, {}));
        emitter.once("ready", () => {
          resolve(job());
        });
      });
      return client.ask(subject, {});
    });
  const runs = [run("ada"), run("bob")];
  session("other", {}, () => emitter.emit("ready"));
  await Promise.all(runs);
  const asked = relay.questions.map((it) =>
    [it.tool, it.session, it.subject].join(),
  );
  assert.deepEqual(asked.sort(), [
    "ada,of-ada,ada",
    "ada,of-ada,ada",
    "bob,of-bob,bob",
    "bob,of-bob,bob",
  ]);
});

test("a missing or conflicting session is an error", async () => {
  await assert.rejects(client.ask("ls", {}), /no session/);
  await assert.rejects(client.record({ model_call: {} }), /no session/);
  assert.throws(() => carry(() => 0), /no session to carry/);
  assert.throws(() => session("", {}, () => 0), /id is empty/);
  assert.throws(
    () => session("run", { purpos: "x" } as SessionOptions, () => 0),
    /no option "purpos"/,
  );
  await session("run", DANA, async () => {
    await assert.rejects(
      client.ask("ls", {}, { session: "other" }),
      /"other" within "run"/,
    );
    await assert.rejects(
      client.ask("ls", {}, { agent: "helper" }),
      /has the agent "lead"/,
    );
    assert.throws(
      () => session("child", { subject: "bob" }, () => 0),
      /has the subject "dana"/,
    );
    await session("own", { subject: "bob", parent: "" }, async () =>
      client.ask("ls", {}),
    );
  });
  assert.deepEqual(brief(relay.questions), [
    { session: "own", subject: "bob" },
  ]);
});

test("withPrompt sets the prompt of calls and of sessions", async () => {
  await withPrompt("outer", async () => {
    await client.ask("ls", {}, { session: "named" });
    await client.ask("ls", {}, { session: "given", prompt: "own" });
    await session("lead", {}, async () => {
      await withPrompt("next", async () => client.ask("ls", {}));
      await client.ask("ls", {});
      await session("child", {}, async () => client.ask("ls", {}));
    });
  });
  await client.ask("ls", {}, { session: "after" });
  const prompts = relay.questions.map(
    (it) => `${it.session}: ${it.prompt ?? "none"}`,
  );
  assert.deepEqual(prompts, [
    "named: outer",
    "given: own",
    "lead: next",
    "lead: outer",
    "child: none",
    "after: none",
  ]);
});
