// An identity provider with the documented receiver. Prints its address, and a token of one person for each session in the arguments.

import { once } from "node:events";
import { createServer } from "node:http";
import Provider from "oidc-provider";
import { receiver } from "../revoke-tokens.js";

console.info = console.warn;
const [issuer, audience, ...sessions] = process.argv.slice(2);
const server = createServer();
await once(server.listen(0, "127.0.0.1"), "listening");
const url = `http://127.0.0.1:${server.address().port}`;
const provider = new Provider(url, { clients: [{ client_id: "support", client_secret: "test", redirect_uris: [`${url}/back`] }] });

const [grants, tokens] = [{}, {}];
for (const session of sessions) {
  const grant = new provider.Grant({ accountId: "dana", clientId: "support" });
  grant.addOIDCScope("openid");
  grants[session] = await grant.save();
  const client = await provider.Client.find("support");
  tokens[session] = await new provider.AccessToken({ accountId: "dana", client, grantId: grants[session], scope: "openid" }).save();
}
const [signals, rest] = [receiver(provider, { issuer, audience }, async ({ session }) => [grants[session]]), provider.callback()];
server.on("request", (request, response) => (request.url === "/ssf" ? signals : rest)(request, response));
console.log(JSON.stringify({ url, tokens }));
