// Verifies the message on standard input with the npm libraries, and prints what it says.

import { json } from "node:stream/consumers";
import { createRemoteJWKSet, jwtVerify } from "jose";
import { Webhook, WebhookAsymmetric } from "standardwebhooks";

const { body, headers, secret, key, endpoint, issuer, audience } = await json(process.stdin);
const said = issuer
  ? (await jwtVerify(body, createRemoteJWKSet(new URL("/jwks.json", issuer)), { issuer, audience, typ: "secevent+jwt" })).payload
  : (secret ? new Webhook(secret) : new WebhookAsymmetric(endpoint, [key])).verify(body, headers);
console.log(JSON.stringify(said));
