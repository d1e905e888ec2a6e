// Signing and verifying, for actions-packages.mjs to run both in an action and in Node.js.

const MESSAGE = new TextEncoder().encode("a méssage");
const each = (cases, run) => Promise.all(cases.map(run));

function importKey(algorithm, { format, data }, usage) {
  return crypto.subtle.importKey(format, format === "jwk" ? data : Uint8Array.from(data), algorithm, false, [usage]);
}

export const inspectKeys = (cases) =>
  each(cases, async ({ algorithm, verifying }) => {
    const key = await importKey(algorithm, verifying, "verify");
    const { name, hash, namedCurve, modulusLength, length } = key.algorithm;
    return `${[key.type, key.extractable, key.usages, name, hash?.name, namedCurve, modulusLength, length]}`;
  });

export const signAll = (cases) =>
  each(cases, async ({ algorithm, signing }) => [
    ...new Uint8Array(await crypto.subtle.sign(algorithm, await importKey(algorithm, signing, "sign"), MESSAGE)),
  ]);

/** For each case, whether its signature fits the message, and whether it fits another one. */
export const verifyAll = (cases, signatures) =>
  each(cases, async ({ algorithm, verifying }, at) => {
    const key = await importKey(algorithm, verifying, "verify");
    return each([MESSAGE, MESSAGE.subarray(1)], (data) => crypto.subtle.verify(algorithm, key, Uint8Array.from(signatures[at]), data));
  });

export const signTokens = (jose, cases) =>
  each(cases, async ({ alg, signing }) => new jose.SignJWT({ sub: "ann" }).setProtectedHeader({ alg }).sign(await jose.importJWK(signing, alg)));

/** For each token, its subject, and the error after its claims are replaced. */
export const verifyTokens = (jose, cases, tokens) =>
  each(cases, async ({ alg, verifying }, at) => {
    const key = await jose.importJWK(verifying, alg);
    return each([tokens[at], tokens[at].replace(/\..*\./, ".e30.")], (token) =>
      jose.jwtVerify(token, key).then(({ payload }) => payload.sub, ({ code }) => code),
    );
  });
