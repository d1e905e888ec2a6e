// Uses of crypto.subtle and jose, for web-crypto.mjs to run both in an action and in Node.js.

const { subtle } = crypto;
const hex = (data) => Array.from(new Uint8Array(data), (byte) => byte.toString(16).padStart(2, "0")).join("");
const unhex = (text) => Uint8Array.from(text.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
const bytes = (length, first = 1) => Uint8Array.from({ length }, (_, at) => first + 7 * at);
const each = (cases, run) => Promise.all(cases.map(run));
/** The result as hexadecimal if it is bytes, or the name of the error. */
const outcome = (promise) => promise.then((value) => (value instanceof ArrayBuffer ? hex(value) : value), ({ name }) => name);
const secret = (name, length, usages, extractable = false) => subtle.importKey("raw", bytes(length), name, extractable, usages);
const MESSAGE = bytes(100);

const describe = ({ type, extractable, usages, algorithm }) => ({
  type,
  extractable,
  usages: [...usages].sort(),
  algorithm: { ...algorithm, ...(algorithm.publicExponent && { publicExponent: hex(algorithm.publicExponent) }) },
});

const CIPHERS = [
  ...[12, 16, 32].map((length) => ({ name: "AES-GCM", iv: bytes(length) })),
  ...[32, 96, 128].map((tagLength) => ({ name: "AES-GCM", iv: bytes(12), additionalData: bytes(5), tagLength })),
  { name: "AES-CBC", iv: bytes(16) },
  ...[3, 64, 128].map((length) => ({ name: "AES-CTR", counter: bytes(16, 0).fill(255, 8), length })),
];

/** Ciphertexts, with what becomes of them as they are and with a changed last byte. */
export const ciphers = () =>
  each(CIPHERS, (algorithm) =>
    each([[16, 0], [24, 32], [32, 100]], async ([keyBytes, length]) => {
      const key = await secret(algorithm.name, keyBytes, ["encrypt", "decrypt"]);
      const sealed = new Uint8Array(await subtle.encrypt(algorithm, key, bytes(length)));
      const changed = sealed.map((byte, at) => (at === sealed.length - 1 ? byte ^ 1 : byte));
      return [hex(sealed), ...(await each([sealed, changed], (data) => outcome(subtle.decrypt(algorithm, key, data))))];
    }),
  );

export const derivations = () =>
  each(["SHA-1", "SHA-256", "SHA-384", "SHA-512"], (hash) =>
    each([{ name: "HKDF", info: bytes(3) }, { name: "PBKDF2", iterations: 100 }], async (given) => {
      const algorithm = { ...given, hash, salt: bytes(16) };
      const base = await secret(given.name, 20, ["deriveBits", "deriveKey"]);
      const key = await subtle.deriveKey(algorithm, base, { name: "HMAC", hash }, true, ["sign"]);
      return [hex(await subtle.deriveBits(algorithm, base, 520)), describe(key), await subtle.exportKey("jwk", key)];
    }),
  );

/** Wrapped keys, with what they unwrap to. */
export const wrappings = () =>
  each([{ name: "AES-KW" }, CIPHERS[0]], async (algorithm) => {
    const wrapper = await secret(algorithm.name, 32, ["wrapKey", "unwrapKey"]);
    const key = await secret("AES-GCM", 24, ["encrypt"], true);
    const unwrap = (format, data) => subtle.unwrapKey(format, data, wrapper, algorithm, "AES-GCM", true, ["encrypt"]);
    const [raw, jwk] = await each(["raw", "jwk"], (format) => subtle.wrapKey(format, key, wrapper, algorithm));
    const unwrapped = await each([unwrap("raw", raw), unwrap("jwk", jwk)], async (one) => subtle.exportKey("jwk", await one));
    return [hex(raw), unwrapped, await outcome(unwrap("raw", new Uint8Array(raw).reverse()))];
  });

/** Data of lengths around the block sizes, as CBC and key wrap see it with each size of key. */
export const lengths = () =>
  each([16, 24, 32], async (keyBytes) => {
    const cbc = { name: "AES-CBC", iv: bytes(16) };
    const cipher = await secret("AES-CBC", keyBytes, ["encrypt", "decrypt"]);
    const wrapper = await secret("AES-KW", keyBytes, ["wrapKey", "unwrapKey"]);
    const hmac = { name: "HMAC", hash: "SHA-256" };
    return each([1, 8, 15, 16, 17, 24, 32, 400], async (length) => [
      await outcome(subtle.encrypt(cbc, cipher, bytes(length))),
      await outcome(subtle.decrypt(cbc, cipher, bytes(length - 1))),
      await outcome(subtle.wrapKey("raw", await secret(hmac, length, ["sign"], true), wrapper, "AES-KW")),
      // Eight of these bytes are the check value of key wrap, which would pass with any key.
      await outcome(subtle.unwrapKey("raw", new Uint8Array(length).fill(0xa6), wrapper, "AES-KW", hmac, true, ["sign"])),
    ]);
  });

const RSA = { modulusLength: 2048, publicExponent: Uint8Array.of(1, 0, 1) };
export const PAIRS = [
  { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" },
  { name: "ECDSA", namedCurve: "P-256", hash: "SHA-512" },
  { name: "ECDSA", namedCurve: "P-384", hash: "SHA-384" },
  { name: "ECDSA", namedCurve: "P-384", hash: "SHA-1" },
  { name: "Ed25519" },
  { name: "RSASSA-PKCS1-v1_5", hash: "SHA-256", ...RSA },
  { name: "RSA-PSS", hash: "SHA-384", saltLength: 7, ...RSA },
  { name: "ECDH", namedCurve: "P-256" },
  { name: "ECDH", namedCurve: "P-384" },
  { name: "X25519" },
];
const signs = ({ name }) => !["ECDH", "X25519"].includes(name);

function importKey(algorithm, format, data) {
  const isPrivate = format === "pkcs8" || data.d !== undefined;
  const usages = signs(algorithm) ? [isPrivate ? "sign" : "verify"] : isPrivate ? ["deriveBits"] : [];
  return subtle.importKey(format, format === "jwk" ? data : unhex(data), algorithm, true, usages);
}

const exportAll = (key) => each(["raw", "spki", "pkcs8", "jwk"], (format) => subtle.exportKey(format, key).then((data) => [format, format === "jwk" ? data : hex(data)], () => null));

/** A new pair of each kind, in all its formats, with a signature. */
export const generatePairs = () =>
  each(PAIRS, async (algorithm) => {
    const { privateKey, publicKey } = await subtle.generateKey(algorithm, true, signs(algorithm) ? ["sign", "verify"] : ["deriveBits"]);
    const [privates, publics] = await each([privateKey, publicKey], async (key) => Object.fromEntries((await exportAll(key)).filter(Boolean)));
    const signature = signs(algorithm) ? hex(await subtle.sign(algorithm, privateKey, MESSAGE)) : null;
    return { privates, publics, signature, described: [privateKey, publicKey].map(describe) };
  });

/** Imports pairs from every format, exports them again, and verifies the signature or agrees with the other pair. */
export const usePairs = ([pairs, others]) =>
  each(PAIRS, async (algorithm, at) => {
    const { privates, publics, signature } = pairs[at];
    const keys = await each([...Object.entries(privates), ...Object.entries(publics)], ([format, data]) => importKey(algorithm, format, data));
    const used = signs(algorithm)
      ? await each([MESSAGE, MESSAGE.subarray(1)], (data) => subtle.verify(algorithm, keys.at(-1), unhex(signature), data))
      : hex(await subtle.deriveBits({ ...algorithm, public: await importKey(algorithm, "raw", others[at].publics.raw) }, keys[0], 248));
    return { used, described: keys.map(describe), exported: await each(keys, exportAll) };
  });

/** For each key, what it exports as, or the name of the error. */
export const importAll = (cases) =>
  each(cases, ({ at, format, data }) => outcome(importKey(PAIRS[at], format, data).then((key) => subtle.exportKey("jwk", key))));

const gcm = (usages = ["encrypt"]) => secret("AES-GCM", 16, usages);
const pbkdf2 = async (iterations, length = 256) =>
  subtle.deriveBits({ name: "PBKDF2", hash: "SHA-256", salt: bytes(8), iterations }, await secret("PBKDF2", 8, ["deriveBits"]), length);
const hmacJwk = (members) => subtle.importKey("jwk", { kty: "oct", k: "AQID", ...members }, { name: "HMAC", hash: "SHA-256" }, true, ["sign"]);

export const mistakes = () =>
  each(
    [
      () => subtle.digest("SHA-256", "text"),
      () => subtle.digest({}, MESSAGE),
      () => secret("AES-GCM", 17, ["encrypt"]),
      () => gcm([]),
      () => gcm(["sign"]),
      () => gcm(["seal"]),
      () => secret("HKDF", 16, ["deriveBits"], true),
      () => subtle.importKey("pem", MESSAGE, "AES-GCM", true, ["encrypt"]),
      ...[{ alg: "HS512" }, { use: "enc" }, { key_ops: ["verify"] }, { ext: false }, { kty: "EC" }].map((members) => () => hmacJwk(members)),
      async () => subtle.exportKey("raw", await gcm()),
      async () => subtle.decrypt(CIPHERS[0], await gcm(), MESSAGE),
      async () => subtle.decrypt(CIPHERS[0], await gcm(["decrypt"]), bytes(3)),
      async () => subtle.encrypt({ name: "AES-GCM" }, await gcm(), MESSAGE),
      async () => subtle.encrypt({ ...CIPHERS[0], tagLength: 24 }, await gcm(), MESSAGE),
      async () => subtle.encrypt({ name: "AES-CBC", iv: bytes(16) }, await gcm(), MESSAGE),
      () => subtle.encrypt(CIPHERS[0], {}, MESSAGE),
      () => pbkdf2(0),
      () => pbkdf2(1, 255),
      async () => {
        const { privateKey } = await subtle.generateKey("X25519", false, ["deriveBits"]);
        return subtle.deriveBits({ name: "X25519", public: await importKey(PAIRS.at(-1), "raw", "00".repeat(32)) }, privateKey, 256);
      },
    ],
    (run) => outcome(run()),
  );

export const unsupported = () =>
  each(
    [
      () => pbkdf2(2_000_001),
      () => pbkdf2(1_000_001, 512),
      () => pbkdf2(1, 2 ** 30),
      () => subtle.generateKey({ name: "HMAC", hash: "SHA-256", length: 2 ** 31 }, true, ["sign"]),
      () => subtle.generateKey({ ...PAIRS[5], modulusLength: 16_384 }, true, ["sign"]),
      () => subtle.generateKey({ ...RSA, name: "RSA-OAEP", hash: "SHA-256" }, true, ["decrypt"]),
      () => subtle.generateKey({ name: "ECDSA", namedCurve: "P-521" }, true, ["sign"]),
      async () => subtle.encrypt({ name: "AES-GCM", iv: bytes(13) }, await gcm(), MESSAGE),
    ],
    (run) => outcome(run()),
  );

/** Imports a private key with the usages of a whole pair. */
export const usagesOfBoth = async (jwk) => (await subtle.importKey("jwk", jwk, "Ed25519", false, ["sign", "verify"])).usages;

export const SIGNATURES = ["ES256", "ES384", "EdDSA", "RS256", "PS256"];
export const ENCRYPTIONS = [
  { alg: "dir", enc: "A256GCM" },
  { alg: "dir", enc: "A128CBC-HS256" },
  { alg: "ECDH-ES", enc: "A256GCM", crv: "P-256" },
  { alg: "ECDH-ES", enc: "A128GCM", crv: "X25519" },
  { alg: "ECDH-ES+A256KW", enc: "A256GCM", crv: "P-384" },
  { alg: "A256GCMKW", enc: "A256GCM" },
];

/** Tokens from new keys, with the keys that open them. */
export const issueTokens = async (jose) => ({
  signed: await each(SIGNATURES, async (alg) => {
    const { privateKey, publicKey } = await jose.generateKeyPair(alg);
    return { token: await new jose.SignJWT({ sub: "ann" }).setProtectedHeader({ alg }).sign(privateKey), key: await jose.exportSPKI(publicKey) };
  }),
  encrypted: await each(ENCRYPTIONS, async ({ alg, enc, crv }) => {
    const pair = crv && (await jose.generateKeyPair(alg, { crv, extractable: true }));
    const token = await new jose.EncryptJWT({ sub: "ann" }).setProtectedHeader({ alg, enc }).encrypt(pair?.publicKey ?? bytes(32));
    return { token, key: pair ? await jose.exportJWK(pair.privateKey) : null };
  }),
});

/** The subjects of the tokens. */
export async function openTokens(jose, { signed, encrypted }) {
  const verified = await each(signed, async ({ token, key }, at) => jose.jwtVerify(token, await jose.importSPKI(key, SIGNATURES[at])));
  const decrypted = await each(encrypted, async ({ token, key }, at) => jose.jwtDecrypt(token, key ? await jose.importJWK(key, ENCRYPTIONS[at].alg) : bytes(32)));
  return [...verified, ...decrypted].map(({ payload }) => payload.sub);
}
