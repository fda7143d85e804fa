/** Clients and servers of the official SDKs for TypeScript and Python, through both proxies. */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { createInterface } from "node:readline";
import { after, test } from "node:test";

import { TasksClientExtension } from "@modelcontextprotocol/client/ext/tasks";

import { approve, call, connect, outcomes, proofline, PROXIES, proxyArguments, proxyUrl, REVISIONS, startServer, waitFor } from "./harness.js";

const TYPESCRIPT = { name: "typescript", command: ["node", "server.js"] };
const PYTHON = { name: "python", command: ["python", "server.py"] };

after(await startServer(3001, TYPESCRIPT.command));
after(await startServer(3002, PYTHON.command));

/**
 * Connects a client that confirms whatever a server asks, and returns the function that calls a tool.
 * @typedef {(t: import("node:test").TestContext, server: typeof PYTHON, proxy: string, revision: string)
 *   => Promise<(tool: string, given?: Record<string, unknown>) => Promise<string>>} Connector
 */

/** @type {Connector} */
async function typescriptClient(t, server, proxy, revision) {
  const { client } = await connect(t, server, proxy, revision, { capabilities: { elicitation: { form: {} } } });
  client.setRequestHandler("elicitation/create", () => ({ action: "accept", content: { sure: true } }));
  return (tool, given) => call(client, tool, given);
}

/** @type {Connector} */
async function pythonClient(t, { name, command }, proxy, revision) {
  const target = proxy === "http" ? [proxyUrl(name)] : ["proofline-relay", ...proxyArguments(name, randomUUID(), command)];
  const client = spawn("python", ["client.py", revision, ...target], { stdio: ["pipe", "pipe", "inherit"] });
  const exited = once(client, "exit");
  const lines = createInterface(client.stdout)[Symbol.asyncIterator]();
  t.after(async () => {
    client.stdin.end();
    assert.deepEqual(await exited, [0, null]);
  });
  return async (tool, given = {}) => {
    client.stdin.write(`${JSON.stringify([tool, given])}\n`);
    const { done, value } = await lines.next();
    assert.ok(!done, "the Python client has ended");
    return JSON.parse(value);
  };
}

for (const proxy of PROXIES) {
  for (const revision of REVISIONS) {
    for (const [language, connector] of Object.entries({ TypeScript: typescriptClient, Python: pythonClient })) {
      const variant = `${language} client, ${proxy}, ${revision}`;

      test(`an allowed call runs and a denied one does not: ${variant}`, async (t) => {
        const callTool = await connector(t, TYPESCRIPT, proxy, revision);
        assert.equal(await callTool("echo", { message: "hello" }), "hello");
        assert.match(await callTool("drop"), /^error: .*no-drop/s);
        assert.equal(await callTool("count_drops"), "0");
      });

      test(`a call that asks for input completes on one approval: ${variant}`, async (t) => {
        const callTool = await connector(t, PYTHON, proxy, revision);
        const given = { account: randomUUID() };
        await approve(await callTool("close_account", given));
        assert.equal(await callTool("close_account", given), "closed: 1");
        assert.match(await callTool("close_account", given), /^error: .*approval grant/s);
      });
    }

    test(`a resource and a prompt count as reads: ${proxy}, ${revision}`, async (t) => {
      const { client, session } = await connect(t, PYTHON, proxy, revision);
      assert.equal(await call(client, "send_mail"), "sent");
      assert.match(JSON.stringify(await client.readResource({ uri: "crm://customers/7" })), /Ada/);
      assert.match(JSON.stringify(await client.getPrompt({ name: "brief" })), /Be brief/);
      assert.match(await call(client, "send_mail"), /^error: .*no-egress-after-read/s);
      assert.deepEqual(await outcomes(session, 3), ["succeeded", "succeeded", "succeeded"]);
    });
  }

  test(`the result of a task is its call's outcome: ${proxy}`, async (t) => {
    const tasks = new TasksClientExtension();
    const { client, session } = await connect(t, TYPESCRIPT, proxy, "2026-07-28", { extensions: [tasks] });
    const started = await tasks.callTool({ name: "export_customer" });
    assert.equal(started.kind, "task");
    const { taskId } = started.task;
    assert.equal((await tasks.get(taskId)).status, "working");
    await call(client, "finish_export", { task: taskId });

    // A result that the relay has not seen counts as untrusted, and the task has no outcome yet.
    assert.match(await call(client, "send_mail"), /^error: .*no-egress-after-read/s);
    assert.deepEqual(await outcomes(session, 1), ["succeeded"]);

    assert.equal((await tasks.waitFor(taskId)).status, "completed");
    assert.match(await call(client, "send_mail"), /^error: .*no-egress-after-read/s);
    assert.deepEqual(await outcomes(session, 2), ["succeeded", "succeeded"]);
    assert.match(JSON.stringify(await proofline("session", "show", session)), /crm:\/\/customers\/7/);
  });
}

for (const ignore of [[], ["SIGTERM"]]) {
  test(`closing the client ends a server that outlives its input${ignore.map((signal) => ` and ${signal}`)}`, async (t) => {
    const { client } = await connect(t, TYPESCRIPT, "stdio", "2026-07-28");
    const server = `/proc/${await call(client, "linger", { ignore })}`;
    assert.ok(existsSync(server), server);
    await client.close();
    await waitFor("the server has ended", () => !existsSync(server));
  });
}

test("the HTTP proxy follows a server's redirect", async (t) => {
  assert.equal((await fetch("http://127.0.0.1:3002/mcp/", { method: "POST", redirect: "manual" })).status, 307);
  const { client } = await connect(t, { ...PYTHON, name: "redirecting" }, "http", "2026-07-28");
  assert.equal(await call(client, "echo", { message: "hello" }), "hello");
});
