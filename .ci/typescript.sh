#!/usr/bin/env bash
# Lints, type-checks and tests the TypeScript package, and installs what is packed of it into an empty project.
set -euo pipefail
cd "$(dirname "$0")/../client/typescript"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT

tools="$(../../.ci/npm-tools.sh)"

# In a copy: the checkout stays as it is.
mkdir "$work/package" "$work/project"
cp -r ./*.json eslint.config.js README.md src tests "$work/package"
ln -s "$tools/node_modules" "$work/package/node_modules"
cd "$work/package"
npm run --silent lint
npm test --silent
npm pack --silent --pack-destination "$work" >/dev/null

cd "$work/project"
npm install --silent "$work"/proofline-*.tgz
cat > project.mjs <<'PROJECT'
import { Denied, guarded } from "proofline";
import { guardTools } from "proofline/ai";
import { Relay } from "proofline/testing";

const relay = await Relay.start({ drop: "deny" });
const options = { session: "run-1", relay: relay.client() };
const refund = guarded("refund", ({ amount }) => amount, options);
const { drop } = guardTools({ drop: { execute: () => "gone" } }, options);
const refused = await drop.execute({}, { toolCallId: "call-1" }).catch((error) => error instanceof Denied);
if ((await refund({ amount: 5 })) !== 5 || refused !== true) throw new Error("the installed package does not ask");
await relay.close();
PROJECT
node project.mjs
echo "typescript: the packed tarball installs and runs"
