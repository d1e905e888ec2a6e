// Decrypts one object of a backup archive to standard output; see docs/backup/encryption.md.
// Usage: node decrypt-backup.mjs KEYS_FILE OBJECT_FILE
import { createDecipheriv, createHash, hkdfSync } from "node:crypto";
import { readFileSync } from "node:fs";
import { resolve, sep } from "node:path";

/** @param {Buffer} bytes */
const sha256 = (bytes) => createHash("sha256").update(bytes).digest();

const [keysFile, objectFile] = process.argv.slice(2);
if (!keysFile || !objectFile) throw new Error("usage: node decrypt-backup.mjs KEYS_FILE OBJECT_FILE");

const keys = readFileSync(keysFile, "utf8")
  .split("\n")
  .map((line) => line.replace(/#.*/, "").trim())
  .map((line) => Buffer.from(line, line.length === 64 ? "hex" : "base64"));
const object = readFileSync(objectFile);
const header = object.subarray(0, 49);
if (header.toString("latin1", 0, 5) !== "FLBK\x01") throw new Error("the object is not encrypted with version 1");
if (!sha256(header.subarray(0, 45)).subarray(0, 4).equals(header.subarray(45))) throw new Error("the header is damaged");

const id = header.subarray(5, 13);
const key = keys.find((candidate) => sha256(candidate).subarray(0, 8).equals(id));
if (!key) throw new Error(`the object needs key ${id.toString("hex")}`);

const name = resolve(objectFile).split(sep).slice(-5).join("/");
const context = Buffer.concat([header, Buffer.from(name)]);
const objectKey = Buffer.from(hkdfSync("sha256", key, header.subarray(13, 45), context, 32));
const decipher = createDecipheriv("aes-256-gcm", objectKey, Buffer.alloc(12));
decipher.setAAD(context).setAuthTag(object.subarray(-16));
process.stdout.write(Buffer.concat([decipher.update(object.subarray(49, -16)), decipher.final()]));
