/** Guarded tools in the Vercel AI SDK, with a model that is a script. */

import assert from "node:assert/strict";
import { afterEach, beforeEach, test } from "node:test";

import {
  generateText,
  jsonSchema,
  simulateReadableStream,
  streamText,
  tool,
  type ToolSet,
} from "ai";
import { MockLanguageModelV3 } from "ai/test";

import { guardTools, type ToolCall } from "../src/ai.js";
import { session } from "../src/index.js";
import { Relay as Double } from "../src/testing.js";

type Generated = Awaited<ReturnType<MockLanguageModelV3["doGenerate"]>>;
type Turn = [tool: string, input: object, id: string];

const PROMPT = "Clean up.";
const inputSchema = jsonSchema<Record<string, string>>({ type: "object" });

let relay: Double;
let ran: string[];

beforeEach(async () => {
  relay = await Double.start({ drop: "deny" });
  ran = [];
});

afterEach(async () => {
  await relay.close();
});

/** Returns a model that calls a tool each turn, and then ends. */
function script(...turns: Turn[]): MockLanguageModelV3 {
  const usage = {
    inputTokens: { total: 1, noCache: 1, cacheRead: 0, cacheWrite: 0 },
    outputTokens: { total: 1, text: 1, reasoning: 0 },
  };
  const calls = turns.map(([toolName, input, toolCallId]): Generated => ({
    content: [
      { type: "tool-call", toolCallId, toolName, input: JSON.stringify(input) },
    ],
    finishReason: { unified: "tool-calls", raw: undefined },
    usage,
    warnings: [],
  }));
  const end: Generated = {
    content: [{ type: "text", text: "Done." }],
    finishReason: { unified: "stop", raw: undefined },
    usage,
    warnings: [],
  };
  const doGenerate = [...calls, end];
  const doStream = doGenerate.map(({ content, finishReason }) => ({
    stream: simulateReadableStream({
      chunks: [
        ...content.filter((part) => part.type === "tool-call"),
        { type: "finish" as const, finishReason, usage },
      ],
    }),
  }));
  return new MockLanguageModelV3({ doGenerate, doStream });
}

function isEnough({ steps }: { steps: unknown[] }): boolean {
  return steps.length > 5;
}

function tools(options: { timeout_s?: number } = {}): ToolSet {
  const note = (name: string) => (input: Record<string, string>) => {
    ran.push(name);
    return { found: Object.keys(input).length };
  };
  const of = {
    search: tool({ inputSchema, execute: note("search") }),
    drop: tool({ inputSchema, execute: note("drop") }),
    fail: tool({
      inputSchema,
      execute: (): string => {
        throw new RangeError("too much");
      },
    }),
    count: tool({
      inputSchema,
      async *execute() {
        for (const result of ["one", "two"])
          yield await Promise.resolve(result);
      },
    }),
  };
  return guardTools(of, {
    session: (call) => `of-${call.toolCallId}`,
    relay: relay.client(),
    ...options,
  });
}

/** Returns what the model read last. */
function toolOutputs(model: MockLanguageModelV3): string {
  return JSON.stringify(model.doGenerateCalls.at(-1)?.prompt.at(-1));
}

test("a denied tool does not run, and the model gets the reason", async () => {
  const model = script(
    ["search", { text: "old" }, "call-1"],
    ["drop", { table: "customers" }, "call-2"],
  );
  const { text } = await generateText({
    model,
    prompt: PROMPT,
    tools: tools(),
    stopWhen: isEnough,
  });

  assert.equal(text, "Done.");
  assert.deepEqual(ran, ["search"]);
  assert.match(toolOutputs(model), /drop: deny/);
  const [asked, denied] = relay.questions;
  assert(asked && denied);
  assert.deepEqual(
    [asked.tool, asked.arguments, asked.session],
    ["search", { text: "old" }, "of-call-1"],
  );
  assert.deepEqual([asked.call_id, denied.call_id], ["call-1", "call-2"]);
  assert.deepEqual([...relay.outcomes.keys()], [asked.id]);
  assert.equal(relay.outcomes.get(asked.id)?.status, "succeeded");
  assert.deepEqual(relay.outcomes.get(asked.id)?.result, { found: 1 });
});

test("shared tools use each stream's session, even after its block returns", async () => {
  const shared = guardTools(
    { search: tool({ inputSchema, execute: () => "found" }) },
    { relay: relay.client() },
  );
  const streams = ["ada", "bob"].map((subject) =>
    session(`of-${subject}`, { subject }, () =>
      streamText({
        model: script(["search", {}, subject]),
        prompt: PROMPT,
        tools: shared,
      }),
    ),
  );
  await Promise.all(streams.map(async (stream) => stream.consumeStream()));
  const asked = relay.questions.map((it) =>
    [it.call_id, it.session, it.subject].join(),
  );
  assert.deepEqual(asked.sort(), ["ada,of-ada,ada", "bob,of-bob,bob"]);
});

test("no tool runs while the relay is unreachable", async () => {
  const model = script(["search", {}, "call-1"]);
  relay.reachable = false;
  await generateText({
    model,
    prompt: PROMPT,
    tools: tools({ timeout_s: 0.1 }),
    stopWhen: isEnough,
  });
  assert.deepEqual(ran, []);
  assert.match(toolOutputs(model), /does not answer/);
});

test("a tool that throws is reported as failed", async () => {
  await generateText({
    model: script(["fail", {}, "call-1"]),
    prompt: PROMPT,
    tools: tools(),
    stopWhen: isEnough,
  });
  const [outcome] = relay.outcomes.values();
  assert.deepEqual(
    [outcome?.status, outcome?.error_type],
    ["failed", "RangeError"],
  );
});

test("a streaming tool yields results only if it is allowed", async () => {
  const run = async (): Promise<unknown[]> => {
    const model = script(["count", {}, "call-1"]);
    const parts = streamText({
      model,
      prompt: PROMPT,
      tools: tools(),
      stopWhen: isEnough,
    }).fullStream;
    const seen: unknown[] = [];
    for await (const part of parts) {
      if (part.type === "tool-result")
        seen.push([part.output, part.preliminary ?? false]);
      if (part.type === "tool-error") seen.push(String(part.error));
    }
    return seen;
  };
  assert.deepEqual(await run(), [
    ["one", true],
    ["two", true],
    ["two", false],
  ]);
  assert.equal([...relay.outcomes.values()][0]?.result, "two");
  relay.verdicts["count"] = "deny";
  assert.deepEqual(await run(), ["Denied: count: deny"]);
});

test("abandoned streams and streams from plain functions are reported", async () => {
  async function* each(
    items: string[],
    { toolCallId }: ToolCall,
  ): AsyncGenerator<string> {
    for (const item of items)
      yield await Promise.resolve(`${toolCallId}: ${item}`);
  }
  const plain = (items: string[], call: ToolCall) => each(items, call);
  const guarded = guardTools(
    { each: { execute: each }, plain: { execute: plain } },
    { session: "run-1", relay: relay.client() },
  );
  const results = guarded.each.execute(["one", "two"], {
    toolCallId: "call-1",
  });
  assert.equal((await results.next()).value, "call-1: one");
  await results.return(undefined);
  assert.equal(
    await Promise.resolve(
      guarded.plain.execute(["one", "two"], { toolCallId: "call-2" }),
    ),
    "call-2: two",
  );
  const outcomes = relay.questions.map(({ id, call_id }) => [
    call_id,
    relay.outcomes.get(id)?.status,
  ]);
  assert.deepEqual(outcomes, [
    ["call-1", "cancelled"],
    ["call-2", "succeeded"],
  ]);
});

test("the streaming option keeps a plain function's preliminary results", async () => {
  async function* each(): AsyncGenerator<string> {
    for (const item of ["one", "two"]) yield await Promise.resolve(item);
  }
  const plain = { count: tool({ inputSchema, execute: () => each() }) };
  const options = { session: "run-1", relay: relay.client() };
  const tools = guardTools(plain, { ...options, streaming: ["count"] });
  const seen: unknown[] = [];
  for await (const part of streamText({
    model: script(["count", {}, "call-1"]),
    prompt: PROMPT,
    tools,
  }).fullStream) {
    if (part.type === "tool-result" && part.preliminary) seen.push(part.output);
  }
  assert.deepEqual(seen, ["one", "two"]);
  assert.equal([...relay.outcomes.values()][0]?.result, "two");
  assert.throws(
    () => guardTools(plain, { ...options, streaming: ["cuont"] }),
    /"cuont"/,
  );
});

test("an MCP tool's server name and whole result are sent", async () => {
  const envelope = {
    content: [{ type: "text", text: "no such customer" }],
    isError: true,
  };
  for (const [clientName, server] of [
    ["crm"],
    ["crm", "given"],
    ["ai-sdk-mcp-client"],
  ]) {
    const look = {
      metadata: { clientName },
      execute: (input: object, call: ToolCall) => ({
        ...envelope,
        input,
        id: call.toolCallId,
      }),
    };
    await Promise.resolve(
      guardTools(
        { look },
        { session: "run-1", server, relay: relay.client() },
      ).look.execute({}, { toolCallId: "call-1" }),
    );
  }
  assert.deepEqual(
    relay.questions.map((it) => it.server),
    ["crm", "given", undefined],
  );
  assert.deepEqual([...relay.outcomes.values()][0]?.result, {
    ...envelope,
    input: {},
    id: "call-1",
  });
});

test("a tool that cannot be guarded must be listed", () => {
  const tools = { web_search: {} };

  assert.throws(() => guardTools(tools), /"web_search" has no `execute`/);
  assert.deepEqual(guardTools(tools, { unguarded: ["web_search"] }), tools);
});

test("a listed tool is recorded as a gap, once for each session", async () => {
  const guarded = guardTools(
    {
      web_search: {},
      note: { execute: (input: object, call: ToolCall) => [input, call] },
    },
    { session: "with-gap", unguarded: ["web_search"], relay: relay.client() },
  );
  for (const toolCallId of ["call-1", "call-2"])
    await Promise.resolve(guarded.note.execute({}, { toolCallId }));

  const recorded = JSON.stringify(relay.events);
  assert.equal(recorded.match(/unguarded: web_search/g)?.length, 1, recorded);
});

test("a server's tool is judged under its own name", async () => {
  const crm_export = {
    metadata: { clientName: "crm", toolName: "export" },
    execute: (input: object, call: ToolCall) => [input, call],
  };
  const options = { session: "run-1", relay: relay.client() };
  const guarded = guardTools({ crm_export }, options);
  await Promise.resolve(
    guarded.crm_export.execute({}, { toolCallId: "call-1" }),
  );

  const [asked] = relay.questions;
  assert.deepEqual([asked?.server, asked?.tool], ["crm", "export"]);
  assert.match(JSON.stringify(asked), /"tool_alias":"crm_export"/);
});
