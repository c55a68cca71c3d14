/**
 * Reads certificates and keys from PEM files. Tolerates Windows line endings, a byte order mark, and text between
 * blocks. Errors name the setting and the path, but never include the file's content.
 */
import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";

import { messageOf } from "../errors.js";

/** A file, and the option or variable that names it. */
export interface NamedFile {
  readonly setting: string;
  readonly path: string;
}

const BLOCK = /-----BEGIN ([A-Z0-9 ]+)-----[^]*?-----END \1-----/g;

/**
 * Returns the certificates in a file.
 *
 * @throws TypeError if the file has no certificate, or a damaged one.
 */
export function certificatesIn(file: NamedFile): Buffer {
  const blocks = blocksIn(file, "CERTIFICATE");
  blocks.forEach((block, index) => {
    try {
      // Validate each block, because OpenSSL silently skips certificates that it cannot parse.
      new X509Certificate(block);
    } catch (error) {
      throw fileError(file, `its certificate ${index + 1} is damaged: ${messageOf(error)}`);
    }
  });
  return Buffer.from(blocks.join("\n"));
}

/**
 * The private key in a file.
 *
 * @throws TypeError if the file has no private key.
 */
export function privateKeyIn(file: NamedFile): Buffer {
  return Buffer.from(blocksIn(file, "PRIVATE KEY").join("\n"));
}

function blocksIn(file: NamedFile, kind: string): readonly string[] {
  const blocks = [...read(file).matchAll(BLOCK)].filter(([, label]) => label?.endsWith(kind));
  if (blocks.length === 0) {
    throw fileError(file, `it holds no ${kind.toLowerCase()} in PEM form`);
  }
  return blocks.map(([block]) => `${block.replace(/^[ \t]+|[ \t\r]+$/gm, "")}\n`);
}

function read(file: NamedFile): string {
  const { setting, path } = file;
  if (typeof path !== "string" || /-----BEGIN|[\r\n\0]/.test(path)) {
    // Do not include the value in the error, because it may be the private key itself.
    throw new TypeError(`${setting} must be the path of a file, not its content.`);
  }
  try {
    return readFileSync(path, "utf8");
  } catch (error) {
    throw fileError(file, `it cannot be read: ${messageOf(error).split(",")[0]}`);
  }
}

function fileError({ setting, path }: NamedFile, why: string): TypeError {
  return new TypeError(`The file ${path} (set by ${setting}) cannot be used: ${why}.`);
}
