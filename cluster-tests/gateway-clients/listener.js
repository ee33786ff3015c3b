// Checks the gateway's tokens, origins, TLS and limit on connections, and changes each of them with `weft apply`.

import assert from "node:assert/strict";
import { createHmac, generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import http2 from "node:http2";
import https from "node:https";
import net from "node:net";

import { ask, finish, input, steps, token, until, urls } from "./support.js";
import { ann, app, insert, post } from "./write-support.js";

const ORIGIN = "https://shop.example";
const claims = {
  sub: "ann",
  lists: [7],
  aud: "shop",
  iss: "https://id.example",
  exp: Math.floor(Date.now() / 1000) + 3600,
};
const encode = (value) => Buffer.from(JSON.stringify(value)).toString("base64url");
const shape = (headers, table = "todo") => fetch(`${app}/shape?table=${table}&offset=-1`, { headers });
const statusWith = async (bearer) => (await shape({ authorization: `Bearer ${bearer}` })).status;
const becomes = (status, bearer) =>
  until(`a token gets ${status}`, async () => assert.equal(await statusWith(bearer), status));

function keyPair(kid, alg) {
  const [type, options] = {
    RS256: ["rsa", { modulusLength: 2048 }],
    ES256: ["ec", { namedCurve: "P-256" }],
    EdDSA: ["ed25519"],
  }[alg];
  const { publicKey, privateKey } = generateKeyPairSync(type, options);
  const signed = (more) => {
    const text = `${encode({ alg, kid })}.${encode({ ...claims, ...more })}`;
    return `${text}.${sign(alg === "EdDSA" ? null : "sha256", Buffer.from(text), { key: privateKey, dsaEncoding: "ieee-p1363" }).toString("base64url")}`;
  };
  return { jwk: { ...publicKey.export({ format: "jwk" }), kid }, signed };
}

const keySet = (pairs) =>
  JSON.stringify({ keys: [{ kty: "future", kid: "unknown" }, ...pairs.map((pair) => pair.jwk)] });
const [rsa, elliptic, edwards, next] = [
  keyPair("r", "RS256"),
  keyPair("e", "ES256"),
  keyPair("d", "EdDSA"),
  keyPair("n", "ES256"),
];

/** Edits the configuration and applies it. If `refusal` is given, that must be the result, and the edit is undone. */
async function apply(old, changed, refusal) {
  await ask({ do: "edit", old, new: changed });
  const { status, output } = await ask({ do: "apply" });
  if (!refusal) return assert.equal(status, 0, output);
  await ask({ do: "edit", old: changed, new: old });
  assert.notEqual(status, 0, output);
  assert.match(output, refusal);
}

await steps({
  async "only the gateway's own routes exist"() {
    for (const path of ["/", "/v1/status", "/metrics", "/v1/apps/other/shape"])
      assert.equal((await fetch(urls[0] + path)).status, 404, path);
    const library = await fetch(`${urls[0]}/weft.js`);
    assert.equal(await library.text(), readFileSync("../../clients/js/weft.js", "utf8"));
    assert.equal(library.headers.get("access-control-allow-origin"), "*");
    assert.equal(
      (await fetch(`${urls[0]}/weft.js`, { headers: { "if-none-match": library.headers.get("etag") } })).status,
      304,
    );
  },

  async "only listed origins are served, and they can read errors too"() {
    const preflight = await fetch(`${app}/write`, { method: "OPTIONS", headers: { origin: ORIGIN } });
    assert.deepEqual([preflight.status, preflight.headers.get("access-control-allow-origin")], [204, ORIGIN]);
    const refused = await shape({ origin: ORIGIN });
    assert.deepEqual([refused.status, refused.headers.get("access-control-allow-origin")], [401, ORIGIN]);
    const served = await shape({ origin: ORIGIN }, "news");
    assert.deepEqual([served.status, served.headers.get("cache-control")], [200, "private, no-store"]);
    for (const origin of [`${ORIGIN}.other.example`, "null"]) {
      const foreign = await shape({ origin }, "news");
      assert.deepEqual([foreign.status, foreign.headers.get("access-control-allow-origin")], [403, null]);
    }
  },

  async "invalid tokens get 401"() {
    const now = Math.floor(Date.now() / 1000);
    const invalid = [
      { exp: now - 1 },
      { exp: undefined },
      { aud: "other" },
      { aud: undefined },
      { nbf: now + 600 },
      { padding: "x".repeat(20_000) },
    ];
    for (const more of invalid)
      assert.equal(await statusWith(token({ ...claims, ...more })), 401, Object.keys(more)[0]);
    for (const bearer of [
      `${encode({ alg: "none" })}.${encode(claims)}.`,
      `${ann.slice(0, -4)}AAAA`,
      "an-admin-token",
      rsa.signed(),
    ]) {
      assert.equal(await statusWith(bearer), 401, bearer);
    }
    const brief = token({ ...claims, exp: now + 4 });
    await statusWith(brief);
    await becomes(401, brief);
  },

  async "keys in a file are added and withdrawn without any command"() {
    assert.equal(await statusWith(ann), 200);
    await ask({ do: "write", name: "jwks.json", text: `\uFEFF${keySet([rsa, elliptic, edwards])}\r\n` });
    for (const pair of [rsa, elliptic, edwards]) assert.equal(await statusWith(pair.signed()), 200, pair.jwk.kid);
    await becomes(401, ann);
    const confused = `${encode({ alg: "HS256", kid: "r" })}.${encode(claims)}`;
    assert.equal(
      await statusWith(
        `${confused}.${createHmac("sha256", Buffer.from(rsa.jwk.n, "base64url")).update(confused).digest("base64url")}`,
      ),
      401,
    );
    await ask({ do: "write", name: "jwks.json", text: "{" });
    assert.deepEqual([await statusWith(next.signed()), await statusWith(rsa.signed())], [401, 200]);
    await ask({ do: "write", name: "jwks.json", text: keySet([rsa]) });
  },

  async "keys at a URL are rotated, and survive an outage of their provider"() {
    let [published, downloads] = [[elliptic], 0];
    const provider = https
      .createServer(input, (_, response) => (downloads++, response.end(keySet(published))))
      .listen(0, "127.0.0.1");
    await once(provider, "listening");
    await ask({ do: "write", name: "cert.pem", text: input.cert });
    await apply(
      'jwks = "jwks.json"',
      `jwks = "https://127.0.0.1:${provider.address().port}/keys", ca = "cert.pem", issuer = "${claims.iss}"`,
    );
    await becomes(200, elliptic.signed());
    for (const iss of ["https://other.example", undefined])
      assert.equal(await statusWith(elliptic.signed({ iss })), 401);
    const [began, before] = [Date.now(), downloads];
    published = [next];
    await becomes(200, next.signed());
    await becomes(401, elliptic.signed());
    assert.ok(downloads - before <= 1 + (Date.now() - began) / 5000, `the keys were downloaded ${downloads} times`);
    provider.close();
    provider.closeAllConnections();
    await apply("list_id <> 9", "list_id <> 7");
    await until("the new rule applies", async () =>
      assert.equal((await post([insert("todo", { id: Date.now() % 1e9, list_id: 7 })], next.signed())).status, 403),
    );
  },

  async "a configuration that cannot work is refused"() {
    await apply('password_file = "shop.pw"', 'password_file = "missing.pw"', /account\.password_file/);
    await apply("user_id = $sub", "usr_id = $sub", /app-column.*usr_id/);
    await apply('"n", "code"]', '"n", "kode"]', /app-column/);
    await apply(
      "[apps.shop]",
      '[gateway.tls]\ncert = "cert.pem"\nkey = "missing.pem"\n[apps.shop]',
      /gateway\.tls\.key/,
    );
    const occupant = net.createServer().listen(0, "127.0.0.1");
    await once(occupant, "listening");
    await apply(
      `gateway = "${new URL(urls[0]).host}"`,
      `gateway = "127.0.0.1:${occupant.address().port}"`,
      /is in use/,
    );
    occupant.close();
  },

  async "the listener moves to another port, with TLS, HTTP/2 and a limit on connections"() {
    await ask({ do: "write", name: "key.pem", text: input.key });
    await ask({
      do: "edit",
      old: `gateway = "${new URL(urls[0]).host}"`,
      new: `gateway = "127.0.0.1:${input.sparePort}"`,
    });
    await apply("[apps.shop]", '[gateway]\nconnections = 2\ntls = { cert = "cert.pem", key = "key.pem" }\n[apps.shop]');
    const connectWith = async (status) => {
      const session = http2.connect(`https://127.0.0.1:${input.sparePort}`, { ca: input.cert }).on("error", () => {});
      const [headers] = await once(
        session.request({ ":path": "/v1/apps/shop/shape?table=news&offset=-1" }).end().resume(),
        "response",
      );
      if (headers[":status"] !== 200) session.destroy();
      assert.equal(headers[":status"], status);
      return session;
    };
    const first = await until("the new listener serves", () => connectWith(200));
    await until("a second connection is served", () => connectWith(200));
    await connectWith(503);
    first.destroy();
    await until("the closed connection no longer counts", () => connectWith(200));
    await assert.rejects(fetch(`${urls[0]}/readyz`));
    assert.doesNotMatch(await ask({ do: "log" }), /eyJ/);
  },
});
await finish();
